//! What the API asks of the node's alerting.

use swarm_alerts::one_line;
use swarm_model::alert::{AlertChannel, AlertEdit};
use tokio::time::{Instant, sleep_until};

use super::part::Alerts;
use super::recipients::Recipients;
use super::{destination, quorum, table};
use crate::core::Core;

/// Sends a test message from this node.
pub(crate) async fn test(alerts: &Alerts, channel: AlertChannel) -> Result<(), String> {
    if alerts.keys.keys().is_none() {
        return Err("only managers send alerts: run the command on one of them".into());
    }
    if let Some(tenant) = channel.tenant() {
        sleep_until(alerts.test_turns.next(tenant, Instant::now())?).await;
    }
    let message = destination::test_message(alerts);
    let sent = destination::send(alerts, &channel, &message, &mut Recipients::default()).await;
    sent.map_err(|it| it.to_string())
}

/// Records the result of a backup, if the cluster can store it now.
pub(crate) async fn record_backup(core: &Core, error: String) {
    let view = core.consensus.view();
    // A failure says nothing about a cluster that has never had a backup.
    let matters = error.is_empty() || view.alerts.backup_at.is_some();
    if matters
        && quorum::exists(core)
        && table::is_writable(core, &view)
        && let Err(error) = table::report(core, AlertEdit::Backup(one_line(&error))).await
    {
        tracing::warn!(error, "cannot record the result of a backup");
    }
}
