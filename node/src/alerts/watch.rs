//! The one timer of alerting. Writes to the cluster do not wake it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_alerts::{Engine, Policy, Survey};
use swarm_gate::alerts::output;
use swarm_model::alert::{AlertEdit, AlertProblem};
use swarm_model::view::View;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::machine::Machine;
use super::quorum::{self, Messages, Outage};
use super::table;
use crate::alerts::part::Alerts;
use crate::remote::logs;
use crate::worker::Worker;

/// How long an alert waits for the output of its task.
const OUTPUT_PATIENCE: Duration = Duration::from_secs(3);

/// Evaluates the rules. `local` gets the messages about the quorum.
pub(super) async fn run(alerts: &Alerts, local: watch::Sender<Messages>) {
    let (began, mut machine, mut outage) = (Instant::now(), Machine::default(), Outage::default());
    let mut leading = None;
    loop {
        let interval = Policy(&alerts.consensus.view().alerts).interval();
        swarm_net::tick::sleep(interval).await;
        let (view, uptime, has_quorum) =
            (alerts.consensus.view(), began.elapsed(), quorum::exists(alerts));
        if let Some(message) = outage.check(alerts, &view, has_quorum, uptime) {
            local.send_modify(|all| quorum::append(all, message));
        }
        let may_write = has_quorum && table::is_writable(alerts, &view);
        if may_write && alerts.leadership.borrow().is_some() {
            lead(alerts, &view, leading.get_or_insert_default(), uptime).await;
        } else {
            leading = None;
        }
        if may_write {
            machine.report(alerts, &view, uptime).await;
        }
    }
}

async fn lead(
    alerts: &Alerts,
    view: &Arc<View>,
    (survey, engine): &mut (Survey, Engine),
    uptime: Duration,
) {
    let now = alerts.clock.now();
    let mut problems = survey.problems(view, now);
    problems.extend(alerts.problem_source.problems(&view.alerts));
    let Some(mut step) = engine.step(&view.alerts, &problems, now, uptime) else { return };
    if Policy(&view.alerts).log_lines() {
        let firing = step.changed.iter_mut().filter(|it| it.ended_at.is_none());
        let reads: Vec<_> = firing.map(|it| add_last_line(alerts, view, &mut it.problem)).collect();
        timeout(alerts.stretch(OUTPUT_PATIENCE), join_all(reads)).await.ok();
    }
    // The next evaluation repeats a step that fails.
    table::decide(alerts, AlertEdit::Step(step)).await;
}

async fn add_last_line(worker: &Worker, view: &View, problem: &mut AlertProblem) {
    let Some((node, task, _)) = output::source(view, problem) else { return };
    let lines = match node == worker.id {
        true => logs::own(worker, &[task], output::QUERY),
        false => logs::fetch(worker.transport.clone(), node, vec![task], output::QUERY),
    };
    problem.last_line = output::last_line(lines).await;
}
