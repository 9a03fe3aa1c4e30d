//! Alerting in a running node. The crate `swarm-alerts` decides; this module measures, proposes and sends.

mod checkup;
mod courier;
mod destination;
mod fence;
mod inputs;
mod losses;
mod machine;
pub(crate) mod part;
pub(crate) mod quorum;
mod recipients;
pub(crate) mod requests;
mod secrets;
mod smtp;
mod starts;
mod storage;
mod table;
mod test_turns;
mod trial;
mod watch;

use std::sync::Arc;

use swarm_runtime::blocking::Blocking;

use crate::alerts::part::Alerts;

/// Runs until the daemon stops. A simulated node has no machine and no receivers.
pub(crate) async fn run(alerts: Arc<Alerts>) {
    if alerts.work == Blocking::Inline {
        return;
    }
    let work = async {
        let restarts = starts::count(&alerts).await;
        let notice = &tokio::sync::watch::Sender::new(quorum::load(&alerts).await);
        tokio::join!(
            quorum::keep(&alerts, notice),
            watch::run(&alerts, notice, restarts),
            trial::run(&alerts),
            courier::run(&alerts, notice)
        )
    };
    alerts.tasks.token().run_until_cancelled(Box::pin(work)).await;
}
