//! Counts how often each node has returned without a new start of its daemon. A node whose link comes and goes is
//! never down for long enough.

use std::collections::BTreeMap;

use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::node::{Availability, Reachability};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::advice::Verb;
use crate::policy::Policy;
use crate::problem;
use crate::starts::{forget_old, has_recent};

/// This many returns within an hour are a problem.
const FREQUENT: usize = 5;

/// The nodes that are down, and the last returns of each node.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    down: BTreeMap<NodeId, Incarnation>,
    times: BTreeMap<NodeId, Vec<Timestamp>>,
}

impl Returns {
    /// Counts the returns that `view` shows.
    pub(crate) fn note(&mut self, view: &View, now: Timestamp) {
        let were_down = std::mem::take(&mut self.down);
        for node in view.nodes.values().filter(|it| it.spec.availability != Availability::Drain) {
            let life = node.status.incarnation;
            if node.status.reachability != Reachability::Ready {
                let is_down = node.status.reachability == Reachability::Down;
                self.down.extend(is_down.then_some((node.id, life)));
            } else if were_down.get(&node.id) == Some(&life) {
                self.times.entry(node.id).or_default().push(now);
            }
        }
        self.times.retain(|_, times| {
            forget_old(times, now);
            !times.is_empty()
        });
    }

    /// Adds the nodes that keep going down to `all`. For a node that is down now, the count explains that problem.
    pub(crate) fn add_problems(&self, view: &View, now: Timestamp, all: &mut Vec<AlertProblem>) {
        let is_on = Policy(&view.alerts).rule(AlertRule::NodeDown, None).enabled;
        for (id, times) in self.times.iter().filter(|it| is_on && it.1.len() >= FREQUENT) {
            let node = view.nodes.get(id).filter(|it| it.spec.availability != Availability::Drain);
            let Some(node) = node.filter(|_| has_recent(times, now)) else { continue };

            let texts: [&str; _] = [
                &format!("Node {} keeps losing its connection", NodeNames::of(view).get(*id)),
                &format!(
                    "it was down {FREQUENT} times or more within an hour, while its daemon ran"
                ),
                "Check its cable or radio link, and its load.",
            ];
            let object = (AlertTarget::Node(*id), node.description.hostname.as_str());
            let found = problem::new(AlertRule::NodeDown, object, texts, Verb::Doctor.alone());
            match all.iter_mut().find(|it| it.key() == found.key()) {
                Some(down) => *down = AlertProblem { caused_by: down.caused_by, ..found },
                None => all.push(found),
            }
        }
    }
}
