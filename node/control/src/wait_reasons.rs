//! The reasons shown in task lists: why a task that should be replaced is still running, and why a desired task is
//! not running.
//!
//! This module uses the rules of `reconcile`, but decides nothing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarm_model::anchor::{Anchor, moves_with_state};
use swarm_model::id::ServiceId;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::update::{Order, UpdateState};
use swarm_model::view::View;

use crate::anchoring::{self, data_on_node};
use crate::budget::{self, Budget, costs_nothing, serves};
use crate::dependencies;
use crate::enforcer::{Stance, meets_constraints, stance};
use crate::node_names::NodeNames;
use crate::rejected;
use crate::restart::{Verdict, after_end};
use crate::round_context::{RoundContext, ended_by_itself, is_current};
use crate::scheduler::{Fate, Scheduler};

/// Explains why a task that should be replaced is still running. Use one instance for all tasks of a view. Some
/// intermediate results are the same for all tasks of a service. These results are cached, because computing them
/// requires a pass over all of the service's tasks.
#[derive(Debug)]
pub(crate) struct WaitReasons<'v> {
    view: &'v View,
    now: Timestamp,
    services: BTreeMap<ServiceId, Known>,
}

/// Cached results for a service.
#[derive(Debug, Default)]
struct Known {
    /// Why this service's new tasks wait for other services, if they do.
    shut: OnceCell<Option<Rc<str>>>,
    lacks_ports: OnceCell<bool>,
    /// Whether a task of the service's newest version is running.
    runs_anew: OnceCell<bool>,
    budget: OnceCell<Option<Budget>>,
    /// Whether at least one suitable node has not rejected the service's newest version.
    untried: OnceCell<bool>,
}

impl<'v> WaitReasons<'v> {
    /// Creates an instance that explains the tasks of `view`.
    pub(crate) fn new(view: &'v View, now: Timestamp) -> Self {
        Self { view, now, services: BTreeMap::new() }
    }

    /// Why `task` is kept although it should be replaced. There are four possible reasons: its slot waits for
    /// a node that is down, the replacement waits for other services, the replacement has just failed, or
    /// `--min-available` does not allow stopping `task`. The last reason is not reported if the service leaves the
    /// update order (start first or stop first) to the orchestrator, because it is then unknown whether `task`
    /// must stop first. In that case, the waiting replacement reports the resources that it lacks.
    pub(crate) fn why(&mut self, task: &Task) -> Option<String> {
        let known = self.services.entry(task.service).or_default();
        why_held_back(self.view, task, self.now, known)
    }

    /// Why `task` is not running although it should be, if every suitable node has rejected it. Returns the error
    /// of the earliest rejection in the task's slot.
    pub(crate) fn rejected(&mut self, task: &Task) -> Option<String> {
        let service = self.view.services.get(&task.service)?;
        let nothing = Default::default();
        let facts = RoundContext::for_reading(self.view, self.now, &nothing);
        let known = self.services.entry(task.service).or_default();
        rejected::everywhere(facts, service, task, &known.untried)
    }
}

/// Calls [`WaitReasons::why`] for a single task.
#[cfg(test)]
pub(crate) fn held_back(view: &View, task: &Task, now: Timestamp) -> Option<String> {
    WaitReasons::new(view, now).why(task)
}

/// Why `task` is not replaced although its node is down.
pub fn why_stranded(view: &View, task: &Task, now: Timestamp) -> Option<String> {
    let service =
        view.services.get(&task.service).filter(|it| !it.removing && task.holds_node())?;
    let nothing = Default::default();
    let wait = anchoring::wait(RoundContext::for_reading(view, now, &nothing), service, task)?;
    let node = NodeNames::of(view).get(task.node?);
    match wait.anchor {
        Anchor::Data(store) => Some(format!("{store} is on {node}, which is down")),
        Anchor::Identity => Some(format!(
            "may still run on {node}, which is down: if it is off for good, run `swarm node rm` or \
             `kubectl delete pod --force`"
        )),
        Anchor::Delay(delay) if delay.as_millis() < u128::from(u64::MAX) => Some(format!(
            "may still run on {node}, which is down: it is replaced after {} s of silence",
            delay.as_secs_f32()
        )),
        Anchor::Delay(_) => Some(format!("waits for {node}, which is down")),
        Anchor::Node => None,
    }
}

fn why_held_back(view: &View, task: &Task, now: Timestamp, known: &Known) -> Option<String> {
    let service = view.services.get(&task.service).filter(|service| !service.removing)?;
    let nothing = Default::default();
    let facts = RoundContext::for_reading(view, now, &nothing);
    if let Some(why) = why_stranded(view, task, now) {
        return Some(why);
    }
    if !serves(facts, task) {
        return None;
    }
    let stance = stance(facts, service, task);
    if is_drained(view, task)
        && let Some(why) = data_on_node(view, service, task)
    {
        return Some(why);
    }
    if stance == Stance::Outdated
        && service.is_rolling()
        && let Some(why) = known.shut.get_or_init(|| dependencies::why_shut(view, service))
    {
        return Some(format!("its update {why}"));
    }
    if stance == Stance::Outdated && has_failed_beside(view, service, task, now) {
        return Some("the new version failed in this slot and will be tried again".into());
    }
    let share = service.spec.min_available?;
    let is_drained = matches!(stance, Stance::Drained { .. });
    let stops_first =
        is_drained && (service.spec.has_identity() || moves_with_state(view, service, task.slot));
    let goes = match stance {
        Stance::Drained { .. } if stops_first => true,
        Stance::Drained { deadline } => {
            let over = deadline.is_some_and(|at| at <= now);
            let lacks_ports = || *known.lacks_ports.get_or_init(|| lacks_ports(facts, service));
            over || matches!(task.slot, Slot::Node(_)) || (is_followed(view, task) && lacks_ports())
        }
        Stance::Outdated => {
            let stops = service.update_order() == Some(Order::StopFirst);
            let runs_anew = || *known.runs_anew.get_or_init(|| runs_anew(view, service));
            service.is_rolling() && stops || is_to_leave(view, service, task) && runs_anew()
        }
        Stance::Good | Stance::Forbidden | Stance::Evicted { .. } | Stance::Lost | Stance::Held => {
            false
        }
    };
    if !goes || costs_nothing(facts, service, task, &|_| false) {
        return None;
    }
    let budget = known.budget.get_or_init(|| budget::of(facts, service, &|_| false));
    let Budget { least, available } = budget.filter(|budget| budget.available <= budget.least)?;
    let remedy = if stops_first {
        "; the task stops before its replacement starts, so a lower minimum lets it move"
    } else {
        ""
    };
    Some(format!(
        "held back by --min-available {share}: {available} running, at least {least} required{remedy}"
    ))
}

fn is_drained(view: &View, task: &Task) -> bool {
    task.node.and_then(|node| view.nodes.get(&node)).is_some_and(|node| node.drain.is_some())
}

/// Whether a new task has ended in the slot of `task` while `task` still runs, and another attempt will follow.
fn has_failed_beside(view: &View, service: &Service, task: &Task, now: Timestamp) -> bool {
    let mut ended = view.tasks_in(task.service, task.slot).map(AsRef::as_ref);
    ended.any(|new: &Task| {
        let policy = &service.template.restart_policy;
        let follows = || matches!(after_end(new, policy, now), Verdict::Restart { .. });
        is_current(new, service) && ended_by_itself(new) && follows()
    })
}

/// Whether `task` belongs to a global service and runs on a node that a completed update has excluded.
fn is_to_leave(view: &View, service: &Service, task: &Task) -> bool {
    let Slot::Node(id) = task.slot else { return false };
    let excluded = view.nodes.get(&id).is_some_and(|node| !meets_constraints(service, node));
    excluded && !service.update.as_ref().is_some_and(UpdateState::is_open)
}

fn runs_anew(view: &View, service: &Service) -> bool {
    let mut tasks = view.tasks_of(service.id);
    tasks.any(|task| is_current(task, service) && task.status.runs())
}

/// Whether the replacement of `task` waits for a node.
fn is_followed(view: &View, task: &Task) -> bool {
    let mut others = view.tasks_in(task.service, task.slot);
    others.any(|other| other.is_active() && other.node.is_none())
}

/// Whether the ports that `service` publishes are taken on all nodes.
fn lacks_ports(facts: RoundContext<'_>, service: &Service) -> bool {
    let mut scheduler = Scheduler::new(facts, BTreeMap::new(), BTreeSet::new());
    scheduler.lacks_ports(service, &|_| Fate::Open)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, spec, template};

    #[test]
    fn reasons_of_services_are_not_mixed_up_when_all_tasks_are_explained() {
        let mut cluster = Cluster::new(3);
        let services = [("a", 2), ("b", 3), ("c", 0)].map(|(name, least)| {
            let mut spec = spec(name, Some(3), template("old"));
            spec.min_available = (least > 0).then(|| least.to_string().parse().expect("a share"));
            (spec.update.parallelism, spec.update.order) = (1, Some(Order::StopFirst));
            cluster.create(spec)
        });
        cluster.settle();
        for service in services {
            cluster.update(service, |spec| spec.task_template = template("new"));
        }
        let mut all = WaitReasons::new(cluster.view(), cluster.now);
        let said = services.map(|service| {
            let tasks = cluster.running(service).into_iter();
            tasks.filter_map(|task| all.why(task)).collect::<Vec<_>>()
        });
        let held = "held back by --min-available 3: 3 running, at least 3 required";
        assert_eq!(said, [vec![], vec![held.to_owned(); 3], vec![]]);
    }
}
