//! The one timer of alerting. Writes to the cluster do not wake it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_alerts::{Announcements, Engine, Policy, Survey};
use swarm_gate::alerts::list::{self, Surroundings};
use swarm_gate::alerts::output;
use swarm_model::alert::{AlertEdit, AlertProblem, AlertRule};
use swarm_model::view::View;
use swarm_net::gossip::StatusKey;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::machine::{Machine, PAUSE};
use super::quorum::{self, Notice, Outage};
use super::table;
use crate::alerts::part::Alerts;
use crate::remote::logs;
use crate::worker::Worker;

/// How long an alert waits for the output of its task.
const OUTPUT_PATIENCE: Duration = Duration::from_secs(3);
/// The pause between the first evaluations of a daemon that keeps restarting.
const HURRIED: Duration = Duration::from_millis(200);

/// Evaluates the rules. `notice` gets the messages about the quorum. `restarts` counts those of the last hour.
pub(super) async fn run(alerts: &Alerts, notice: &watch::Sender<Notice>, restarts: usize) {
    let (began, mut machine, mut outage) =
        (Instant::now(), Machine::default(), Outage::after(&notice.borrow()));
    let (mut survey, mut surveyed_at) = (Survey::default(), None);
    let (mut engine, mut had_quorum) = (None, false);
    loop {
        let table = alerts.consensus.view().alerts.clone();
        let (interval, rule) =
            (Policy(&table).interval(), Policy(&table).rule(AlertRule::Restarts, None));
        // This daemon may end again before a whole interval has passed, and no other may be there to tell.
        let hurries = restarts >= rule.threshold as usize && began.elapsed() < interval;
        swarm_net::tick::sleep(if hurries { HURRIED } else { interval }).await;
        if hurries && alerts.leadership.borrow().is_none() {
            continue;
        }
        let (view, uptime, has_quorum) =
            (alerts.consensus.view(), began.elapsed(), quorum::exists(alerts));
        alerts.problem_source.starts().note(&view, alerts.clock.now());
        if let Some(message) = outage.check(alerts, &view, has_quorum, uptime) {
            notice.send_modify(|it| it.replace(message));
        }
        // A channel that has missed the first loss of the quorum is woken for a second one.
        notice.send_if_modified(|it| match has_quorum {
            true => it.forget_removed(&view.alerts),
            false => had_quorum,
        });
        had_quorum = has_quorum;
        let may_write = has_quorum && table::is_writable(alerts, &view);
        let leads = may_write && alerts.leadership.borrow().is_some();
        engine.take_if(|_| !leads);
        // Each node follows the problems, so that it knows their age, and as a new leader the earlier crashes.
        if leads || surveyed_at.is_none_or(|it| uptime - it >= interval * PAUSE) {
            surveyed_at = Some(uptime);
            let problems = examine(alerts, &view, &mut survey);
            if leads {
                lead(alerts, &view, problems, engine.get_or_insert_default(), uptime).await;
            }
        }
        if may_write {
            machine.report(alerts, &view, uptime).await;
        }
    }
}

fn examine(alerts: &Alerts, view: &Arc<View>, survey: &mut Survey) -> Vec<AlertProblem> {
    let now = alerts.clock.now();
    let (status, source) = (alerts.consensus.status_now(), &alerts.problem_source);
    let around = Surroundings {
        voters: &status.voters,
        announced: announcements(alerts, view),
        source: Some(source),
    };
    let problems = list::problems(survey, view, &around, now);
    source.note(&view.alerts, &problems, now);
    problems
}

async fn lead(
    alerts: &Alerts,
    view: &View,
    mut problems: Vec<AlertProblem>,
    engine: &mut Engine,
    uptime: Duration,
) {
    let now = alerts.clock.now();
    table::keep_storable(view, now, &mut problems);
    let Some(mut step) = engine.step(&view.alerts, &problems, now, uptime) else { return };
    if Policy(&view.alerts).log_lines() {
        let firing = step.changed.iter_mut().filter(|it| it.ended_at.is_none());
        let reads: Vec<_> = firing.map(|it| add_last_line(alerts, view, &mut it.problem)).collect();
        timeout(alerts.stretch(OUTPUT_PATIENCE), join_all(reads)).await.ok();
    }
    // The next evaluation repeats a step that fails.
    table::decide(alerts, AlertEdit::Step(step)).await;
}

fn announcements(alerts: &Alerts, view: &View) -> Announcements {
    let mut all = Announcements::default();
    for &id in view.nodes.keys() {
        let status = alerts.gossip.status(id);
        for (key, texts) in [
            (StatusKey::DiskFull, &mut all.full_disks),
            (StatusKey::Quarantine, &mut all.quarantined),
            (StatusKey::TakenPorts, &mut all.taken_ports),
        ] {
            texts.extend(status.get(&key).map(|it| (id, String::from_utf8_lossy(it).into_owned())));
        }
    }
    all
}

async fn add_last_line(worker: &Worker, view: &View, problem: &mut AlertProblem) {
    let Some((node, task, _)) = output::source(view, problem) else { return };
    let lines = match node == worker.id {
        true => logs::own(worker, &[task], output::QUERY),
        false => logs::fetch(worker.transport.clone(), node, vec![task], output::QUERY),
    };
    problem.last_line = output::last_line(lines).await;
}
