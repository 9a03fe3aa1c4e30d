//! Counts the starts of each node's daemon. One that returns at once is never down for long enough.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, HOUR};
use swarm_model::id::NodeId;
use swarm_model::node::Reachability;
use swarm_model::task::ExitStatus;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::Verb;
use crate::policy::Policy;
use crate::problem;
use crate::returns::Returns;
use crate::slot::last_exit;

/// A daemon or a link has recovered when it has lasted for this time.
const RECOVERY: Duration = Duration::from_secs(900);
/// The highest threshold of a rule.
const KEPT_MAX: usize = 100;

/// How often the nodes have come back.
#[derive(Debug, Default)]
pub struct Starts {
    /// The start number of each node, and the times of its restarts in the last hour.
    boots: BTreeMap<NodeId, (u64, Vec<Timestamp>)>,
    returns: Returns,
}

/// Keeps the `times` of the last hour.
pub(crate) fn forget_old(times: &mut Vec<Timestamp>, now: Timestamp) {
    times.retain(|it| *it <= now && now.since(*it) < HOUR);
    times.drain(..times.len().saturating_sub(KEPT_MAX));
}

/// Whether the last of `times` is too recent for a recovery.
pub(crate) fn has_recent(times: &[Timestamp], now: Timestamp) -> bool {
    times.last().is_some_and(|it| now.since(*it) < RECOVERY)
}

impl Starts {
    /// Counts the start `boot` of the own node after its `earlier` restarts. Returns the times to remember.
    pub fn begin(
        &mut self,
        (id, boot): (NodeId, u64),
        mut earlier: Vec<Timestamp>,
        now: Timestamp,
    ) -> Vec<Timestamp> {
        earlier.push(now);
        forget_old(&mut earlier, now);
        self.boots.insert(id, (boot, earlier.clone()));
        earlier
    }

    /// Counts the starts that `view` shows.
    pub fn note(&mut self, view: &View, now: Timestamp) {
        self.returns.note(view, now);
        self.boots.retain(|id, _| view.nodes.contains_key(id));
        for node in view.nodes.values() {
            let boot = node.status.incarnation.boot();
            let (known, times) = self.boots.entry(node.id).or_insert((boot, Vec::new()));
            if boot > *known {
                *known = boot;
                times.push(now);
            }
            forget_old(times, now);
        }
    }

    /// Adds the nodes whose daemon keeps restarting to `all`. They absorb the restarts of tasks that have ended
    /// without a result, as in a reboot.
    pub fn add_problems(&self, view: &View, now: Timestamp, all: &mut Vec<AlertProblem>) {
        let nodes = self.problems(view, now);
        for problem in all.iter_mut().filter(|it| it.rule == AlertRule::Restarts) {
            let task = problem.task.and_then(|id| view.tasks.get(&id));
            let node = task
                .filter(|it| last_exit(it) == Some(ExitStatus::default()))
                .and_then(|it| it.node);
            let cause =
                node.map(AlertTarget::Node).filter(|it| nodes.iter().any(|own| own.target == *it));
            problem.caused_by = problem.caused_by.or(cause);
        }
        all.extend(nodes);
        self.returns.add_problems(view, now, all);
    }

    fn problems(&self, view: &View, now: Timestamp) -> Vec<AlertProblem> {
        let settings = Policy(&view.alerts).rule(AlertRule::Restarts, None);
        let is_recent = |at: Timestamp| now.since(at) < RECOVERY;
        // The record of a node changes when its daemon starts.
        let changed = view.nodes.values().filter(|it| is_recent(it.meta.updated_at));
        let found = changed.filter(|_| settings.enabled).filter_map(|node| {
            let target = AlertTarget::Node(node.id);
            let times = self.boots.get(&node.id).map_or(&[][..], |(_, times)| times);
            let is_frequent = times.len() >= settings.threshold as usize && has_recent(times, now);
            // Other nodes may have missed the starts, so an alert that fires goes on without the count.
            let alert = view.alerts.open.get(&(target, AlertRule::ServiceDown));
            if !is_frequent && alert.is_none_or(|it| it.ended_at.is_some()) {
                return None;
            }

            let texts: [&str; _] = [
                &format!("The daemon of node {} keeps restarting", NodeNames::of(view).get(node.id)),
                &format!("it has started {} times or more within an hour", settings.threshold),
                "Read the daemon's log and the kernel's on that node, and check its memory and power.",
            ];
            let object = (target, node.description.hostname.as_str());
            let found = problem::new(AlertRule::Restarts, object, texts, Verb::Doctor.alone());
            let caused_by = (node.status.reachability == Reachability::Down).then_some(target);
            Some(AlertProblem { caused_by, ..found })
        });
        found.collect()
    }
}
