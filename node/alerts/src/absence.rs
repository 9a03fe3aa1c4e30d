//! Why a daemon that runs does not take part in its cluster. To the other nodes, it is simply down.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::problem::one_line;

/// What keeps a daemon out. Append-only: a variant's position is its wire encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Absence {
    /// It lacks the key of its files.
    Locked,
    /// The disk of its data directory is read-only or full.
    Unwritable,
}

impl Absence {
    /// The longest pause between two notices of a node.
    pub const PAUSE_MAX: Duration = Duration::from_secs(600);
}

/// The last notice of each node, with the node's recorded incarnation and the time.
#[derive(Debug, Default)]
pub struct Absences(BTreeMap<NodeId, (Absence, Incarnation, Timestamp)>);

/// A call on the loopback interface comes from 127.0.0.1, whichever address its node listens on.
fn is_same_machine(one: IpAddr, other: IpAddr) -> bool {
    one == other || one.is_loopback() && other.is_loopback()
}

impl Absences {
    /// Takes a notice about the member `id`, if it comes `from` the member's address. Nothing else proves it, so
    /// it only chooses among fixed texts for an alert that fires anyway.
    pub fn note(
        &mut self,
        view: &View,
        (id, why): (NodeId, Absence),
        from: IpAddr,
        now: Timestamp,
    ) {
        self.0.retain(|id, _| view.nodes.contains_key(id));
        if let Some(node) = view.nodes.get(&id)
            && let Ok(addr) = node.status.addr.parse::<SocketAddr>()
            && is_same_machine(addr.ip().to_canonical(), from.to_canonical())
        {
            self.0.insert(id, (why, node.status.incarnation, now));
        }
    }

    /// Names the cause if `problem` is about a node that is down, and has told why since it last took part.
    pub fn explain(&self, view: &View, problem: &mut AlertProblem, now: Timestamp) {
        let (AlertRule::NodeDown, AlertTarget::Node(id)) = (problem.rule, problem.target) else {
            return;
        };
        let Some(&(why, incarnation, at)) = self.0.get(&id) else { return };
        if now.since(at) > Absence::PAUSE_MAX * 2
            || view.nodes.get(&id).is_none_or(|it| it.status.incarnation != incarnation)
        {
            return;
        }

        let [state, cause, step] = match why {
            Absence::Locked => [
                "is locked",
                "it has restarted, and starts no task until it has its key",
                "Run `swarm unlock` on that node. There, `swarm status` tells why it has not unlocked itself.",
            ],
            Absence::Unwritable => [
                "cannot write to its disk",
                "the disk of its data directory is read-only or full, so it takes no changes",
                "Free space there, or look for disk errors in the kernel's log and mount the disk for writing.",
            ],
        };
        problem.summary = one_line(&format!("Node {} {state}", NodeNames::of(view).get(id)));
        (problem.cause, problem.next_step) = (cause.to_owned(), step.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::fuzz::sample;
    use swarm_model::node::{Reachability, Role};

    use super::*;
    use crate::nodes::{self, Announcements};

    #[test]
    fn a_notice_counts_from_the_nodes_address_until_it_is_old_or_the_node_has_returned() {
        let (id, at) = (NodeId::from_raw(1), Timestamp::default());
        let view = |boot| {
            let (mut node, mut view) = (sample::node(id, Role::Worker), View::default());
            (node.status.addr, node.status.reachability) =
                ("10.0.0.1:2377".into(), Reachability::Down);
            node.status.incarnation = Incarnation::of_boot(boot, 0);
            view.nodes.insert(id, node.into());
            view
        };
        for (host, boot, pauses, expect) in [
            (1, 1, 1, "is locked"),
            (2, 1, 1, "is down"),
            (1, 2, 1, "is down"),
            (1, 1, 3, "is down"),
        ] {
            let (mut absences, later) = (Absences::default(), view(boot));
            absences.note(&view(1), (id, Absence::Locked), [10, 0, 0, host].into(), at);
            let mut problem = nodes::problems(&later, &Announcements::default()).remove(0);
            absences.explain(&later, &mut problem, at.after(Absence::PAUSE_MAX * pauses));
            assert!(problem.summary.ends_with(expect), "{host} {boot} {pauses}: {problem:?}");
        }
    }
}
