//! `--depends-on`: whether the dependencies of a service are up.
//!
//! Dependencies are checked when a task is placed. A placed task starts and keeps running, even if its
//! dependencies stop. Once a template has run in a slot, the slot's further tasks do not wait either.

use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_model::job::RunPhase;
use swarm_model::name::Name;
use swarm_model::namespace::Home;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::round_context::{Gate, Gates, Host};

/// The time since which a service has been up, or the reason why the service is not up.
type State = Result<Timestamp, String>;

/// For each of `services`, whether its dependencies allow new tasks to start. Each dependency is examined once.
pub(crate) fn gates<'s>(view: &View, services: impl Iterator<Item = &'s Service>) -> Gates {
    let mut known: BTreeMap<(Home<'_>, &Name, bool), State> = BTreeMap::new();
    let mut gates = Gates::new();
    for service in services.filter(|service| !service.spec.depends_on.is_empty()) {
        let (home, exact) = (service.spec.home(), service.is_rolling());
        let mut since = Timestamp::default();
        let mut missing = Vec::new();
        for name in &service.spec.depends_on {
            match known.entry((home, name, exact)).or_insert_with(|| state(view, home, name, exact))
            {
                Ok(at) => since = since.max(*at),
                Err(why) => missing.push(format!("waits for service {name}: {why}")),
            }
        }
        let more = match missing.len().saturating_sub(1) {
            0 => String::new(),
            1 => ", and for another one".to_owned(),
            more => format!(", and for {more} others"),
        };
        let gate = match missing.first() {
            Some(first) => Gate::Shut { why: format!("{first}{more}").into() },
            None => Gate::Open { since },
        };
        gates.insert(service.id, gate);
    }
    gates
}

/// The services that new tasks of `service` wait for, and why; `None` if new tasks do not wait.
pub(crate) fn why_shut(view: &View, service: &Service) -> Option<Rc<str>> {
    match gates(view, [service].into_iter()).remove(&service.id)? {
        Gate::Shut { why } => Some(why),
        Gate::Open { .. } => None,
    }
}

/// The time since which the named service has been up, or the reason why the service is not up. If the service is
/// not a job, this is the time since which one of its ready tasks has been running. `exact` selects the task with
/// the earliest time; without `exact`, the search stops at the first ready task.
fn state(view: &View, home: Home<'_>, name: &Name, exact: bool) -> State {
    let Some(service) = view.service_from(home, name) else {
        return Err(format!("{name} does not exist"));
    };
    if service.spec.mode.is_job() {
        return last_run(view, service);
    }
    let runs = |task: &&Task| {
        let node = task.node.and_then(|node| view.nodes.get(&node));
        let heard = node.is_some_and(|node| matches!(Host::member(node), Host::Alive(_)));
        heard && task.is_active() && task.status.is_ready()
    };
    let mut running = view.tasks_of(service.id).map(AsRef::as_ref).filter(runs);
    // `status.since` comes from the clock of the task's node, which may be wrong. Therefore use the time of the
    // task's last update if that time is earlier.
    let since = |task: &Task| task.status.since.min(task.meta.updated_at);
    let since = if exact { running.map(since).min() } else { running.next().map(since) };
    since.ok_or_else(|| "none of its tasks is running".to_owned())
}

/// When the newest run of a job completed; skipped runs do not count.
fn last_run(view: &View, job: &Service) -> State {
    let took_place = |phase: &RunPhase| !matches!(phase, RunPhase::Skipped { .. });
    let Some(run) = view.runs_of(job.id).rev().find(|run| took_place(&run.phase)) else {
        return Err("it has not run yet".to_owned());
    };
    match &run.phase {
        RunPhase::Complete => Ok(run.ended_at.unwrap_or_default()),
        RunPhase::Active => Err(format!("its run {} is not complete", run.number)),
        RunPhase::Failed { .. } => Err(format!("its run {} failed", run.number)),
        ended @ (RunPhase::Replaced | RunPhase::Stopped | RunPhase::Skipped { .. }) => {
            Err(format!("its run {} was {}", run.number, ended.word()))
        }
    }
}
