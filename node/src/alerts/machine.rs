//! Collects the facts about this machine, and reports when its problems change.

use std::time::Duration;

use swarm_alerts::{MachineFacts, Policy, machine_problems};
use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertEdit, AlertRule};
use swarm_model::view::View;

use super::table;
use crate::core::Core;
use crate::doctor::{self, Inputs};
use crate::metrics::part::Metrics;

/// The time between two runs of the checks of `swarm doctor`.
const CHECKUP: Duration = Duration::from_secs(300);
/// The number of evaluations between two reports. It limits the writes while a measurement swings.
const PAUSE: u32 = 6;

/// What a node remembers between two evaluations. The times are uptimes.
#[derive(Default)]
pub(super) struct Machine {
    failed_check: Option<[String; 3]>,
    checked_at: Duration,
    reported_at: Duration,
}

impl Machine {
    pub(super) async fn report(&mut self, metrics: &Metrics, view: &View, uptime: Duration) {
        let policy = Policy(&view.alerts);
        if uptime - self.reported_at < policy.interval() * PAUSE {
            return;
        }
        let known = view.alerts.reports.get(&metrics.id).map_or(&[][..], Vec::as_slice);
        let is_inherited =
            self.checked_at.is_zero() && known.iter().any(|it| it.rule == AlertRule::Doctor);
        if (is_inherited || uptime - self.checked_at >= CHECKUP)
            && policy.rule(AlertRule::Doctor, None).enabled
        {
            self.failed_check = failed_check(metrics).await;
            self.checked_at = uptime;
        }
        let Some(facts) = self.facts(metrics) else { return };
        let name = NodeNames::of(view).get(metrics.id).to_string();
        let found = machine_problems(
            &view.alerts,
            (metrics.id, name.as_str()),
            &facts,
            metrics.clock.now(),
        );
        if !found.iter().map(|it| &it.summary).eq(known.iter().map(|it| &it.summary)) {
            self.reported_at = uptime;
            if let Err(error) = table::report(metrics, AlertEdit::Report(metrics.id, found)).await {
                tracing::debug!(error, "cannot report the problems of this machine yet");
            }
        }
    }

    /// `None` before the first sample.
    fn facts(&self, metrics: &Metrics) -> Option<MachineFacts> {
        let (gauges, sinks) = (metrics.sampler.gauges()?, metrics.shipper.status());
        let identity = metrics.identity.borrow();
        Some(MachineFacts {
            disk: gauges.disk.map(|it| (it.total, it.available)),
            disk_full_in: gauges.disk_full_in,
            memory: gauges.memory.map(|it| (it.total, it.available)),
            certificate: Some((identity.issued_at(), identity.expires_at())),
            failed_check: self.failed_check.clone(),
            log_loss: sinks
                .into_iter()
                .filter_map(|it| {
                    let why = it
                        .last_error
                        .as_deref()
                        .unwrap_or("it refused them, or was away for too long");
                    Some((it.last_loss_at?, format!("sink {}: {why}", it.name)))
                })
                .max(),
        })
    }
}

async fn failed_check(core: &Core) -> Option<[String; 3]> {
    let inputs = Inputs {
        data_dir: core.data_dir.clone(),
        listen: core.addr(),
        is_running: true,
        lacks_quorum: false,
        reaches_majority: true,
        now: core.clock.now(),
        peers: Vec::new(),
        impersonated: Vec::new(),
        rival: crate::recovery::epoch::rival(core),
    };
    let issued_at = core.identity.borrow().issued_at();
    let found = core.work.run(move || doctor::first_failure(&inputs, issued_at)).await?;
    Some([found.check, found.found, found.fix])
}
