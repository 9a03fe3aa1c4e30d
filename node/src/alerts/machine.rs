//! Collects the facts about this machine, and reports when its problems change.

use std::sync::Arc;
use std::time::Duration;

use swarm_alerts::{MachineFacts, Obstacle, Policy, machine_problems};
use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertEdit, AlertProblem, AlertRule};
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::losses::Losses;
use super::secrets::Certificates;
use super::storage::{self, Storage};
use super::{checkup, table};
use crate::metrics::part::Metrics;
use crate::worker::Worker;

/// The numbers of evaluations between two checkups: usually, and while one of their problems lasts.
const CHECKUP: (u32, u32) = (60, 12);
/// The number of evaluations between two measurements. It limits the writes while a measurement swings.
pub(super) const PAUSE: u32 = 6;

/// What a node remembers between two evaluations. The times are uptimes.
#[derive(Default)]
pub(super) struct Machine {
    /// The result of the last checkup.
    checked: MachineFacts,
    checked_at: Duration,
    /// Whether this node has led since its last checkup.
    has_led: bool,
    certificates: Certificates,
    storage: Storage,
    losses: Losses,
    measured_at: Option<Duration>,
    /// Whether the last measurement still needs its report.
    is_due: bool,
}

impl Machine {
    pub(super) async fn report(&mut self, metrics: &Metrics, view: &Arc<View>, uptime: Duration) {
        let policy = Policy(&view.alerts);
        let known = view.alerts.reports.get(&metrics.id).map_or(&[][..], Vec::as_slice);
        let tasks = || {
            let active = view.tasks_on(metrics.id).filter(|it| it.is_active());
            Vec::from_iter(
                active.filter_map(|it| Some((&**view.services.get(&it.service)?, &**it))),
            )
        };
        let is_troubled = known.iter().any(|it| checkup::RULES.contains(&it.rule));
        let pause = policy.interval() * if is_troubled { CHECKUP.1 } else { CHECKUP.0 };
        // A new leader takes over the reports of the old one before their alerts are resolved.
        let leads = metrics.leadership.borrow().is_some();
        let takes_over = leads
            && !self.has_led
            && view.alerts.firing().any(|it| checkup::RULES.contains(&it.problem.rule));
        if is_troubled && self.checked_at.is_zero()
            || takes_over
            || uptime - self.checked_at >= pause
        {
            self.checked = Box::pin(checkup::run(metrics, view, &tasks())).await;
            if leads && policy.rule(AlertRule::SecretExpiring, None).enabled {
                let read = Box::pin(self.certificates.read(metrics, view));
                self.checked.stored_certificates = read.await;
            }
            (self.checked_at, self.has_led) = (uptime, leads);
        }
        self.has_led &= leads;
        let is_complete = self.storage.collect(uptime);
        if self.measured_at.is_none_or(|it| uptime - it >= policy.interval() * PAUSE) {
            self.measured_at = Some(uptime);
            self.storage.begin(storage::paths(&metrics.data_dir, &tasks()));
            self.losses.note(&metrics.transport.packets());
            self.is_due = true;
            return;
        }
        // After a restart, a report without the first measurements would end their problems.
        let has_waited = uptime >= policy.interval() * PAUSE * 3;
        if !(is_complete || has_waited) || !std::mem::take(&mut self.is_due) {
            return;
        }

        let facts = self.facts(metrics, view, &tasks());
        let name = NodeNames::of(view).get(metrics.id).to_string();
        let mut found = machine_problems(
            &view.alerts,
            (metrics.id, name.as_str()),
            &facts,
            metrics.clock.now(),
        );
        table::keep_storable(view, metrics.clock.now(), &mut found);
        if !found.iter().map(essence).eq(known.iter().map(essence))
            && let Err(error) = table::report(metrics, AlertEdit::Report(metrics.id, found)).await
        {
            tracing::debug!(error, "cannot report the problems of this machine yet");
        }
    }

    fn facts(&self, metrics: &Metrics, view: &View, tasks: &[(&Service, &Task)]) -> MachineFacts {
        // A witness takes no samples.
        let full_in = metrics.sampler.gauges().and_then(|it| it.disk_full_in);
        let (sinks, mut checked) = (metrics.shipper.status(), self.checked.clone());
        checked.obstacles.extend(distrusted(metrics, tasks));
        self.storage.add_facts(&metrics.data_dir, full_in, &mut checked);
        let identity = metrics.identity.borrow();
        let quotas = view.namespaces.all().keys().filter_map(|name| {
            let (quota, used) = metrics.storage.usage(name)?;
            Some((name.clone(), (quota, quota.saturating_sub(used))))
        });
        let failing = sinks.iter().filter(|it| it.failing_since.is_some());
        let losses = sinks.iter().filter_map(|it| {
            let why =
                it.last_error.as_deref().unwrap_or("it refused them, or was away for too long");
            Some((it.last_loss_at?, format!("sink {}: {why}", it.name)))
        });
        let is_up = |id: &NodeId| {
            view.nodes.get(id).is_some_and(|it| it.status.reachability != Reachability::Down)
        };
        let (names, links) =
            (NodeNames::of(view), self.losses.percentages().filter(|(id, _)| is_up(id)));
        MachineFacts {
            packet_losses: links.map(|(id, lost)| (names.get(id).to_string(), lost)).collect(),
            memory: swarm_metrics::machine::memory().map(|it| (it.total, it.available)),
            certificate: Some((identity.issued_at(), identity.expires_at())),
            log_loss: losses.max(),
            failing_sinks: failing
                .map(|it| (it.name.clone(), it.last_error.clone().unwrap_or_default()))
                .collect(),
            quotas: quotas.collect(),
            kernel_tables: swarm_metrics::machine::tables(),
            ..checked
        }
    }
}

/// What needs a new report if it changes. Most causes differ with each measurement.
fn essence(problem: &AlertProblem) -> [&str; 3] {
    let is_steady = [
        AlertRule::NetworkFault,
        AlertRule::PathBlocked,
        AlertRule::AddressUnheld,
        AlertRule::LinkLossy,
    ]
    .contains(&problem.rule);
    [&problem.summary, &problem.part, if is_steady { &problem.cause } else { "" }]
}

/// The services with a running task whose image the trust rules refuse.
fn distrusted(worker: &Worker, tasks: &[(&Service, &Task)]) -> Vec<(Namespace, String, Obstacle)> {
    let refusals = worker.distrusted.borrow();
    let running = tasks.iter().filter(|(_, task)| task.status.runs());
    let found = running.filter_map(|(Service { spec, .. }, task)| {
        let refused = refusals.get(&spec.namespace)?;
        let why = task.images().find_map(|it| refused.get(&it.parse().ok()?))?;
        Some((spec.namespace.clone(), spec.name.to_string(), Obstacle::Distrust(why.clone())))
    });
    found.collect()
}
