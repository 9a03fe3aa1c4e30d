//! The problems of nodes: those that the cluster sees, and those that the nodes report or announce.

use std::collections::{BTreeMap, BTreeSet};

use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::id::NodeId;
use swarm_model::name::Name;
use swarm_model::node::{Availability, Node, Reachability};
use swarm_model::view::View;

use crate::advice::Verb;
use crate::problem::{self, CLUSTER};

/// The rules whose reports concern a namespace.
const OF_NAMESPACES: [AlertRule; 4] = [
    AlertRule::StorageQuota,
    AlertRule::CannotRestart,
    AlertRule::ShareFault,
    AlertRule::SecretExpiring,
];

/// What nodes announce by gossip, which also works for a node that cannot write.
#[derive(Debug, Clone, Default)]
pub struct Announcements {
    /// The nodes whose data directory has no room, with the reason.
    pub full_disks: BTreeMap<NodeId, String>,
    /// The nodes that do not take part in consensus, with the reason.
    pub quarantined: BTreeMap<NodeId, String>,
    /// The published ports that other programs occupy, one in each line.
    pub taken_ports: BTreeMap<NodeId, String>,
}

pub(crate) fn problems(view: &View, announced: &Announcements) -> Vec<AlertProblem> {
    let (mut all, names) = (Vec::new(), NodeNames::of(view));
    for node in view.nodes.values() {
        let down = down(node, &names);
        // The report of a node that is down keeps its alerts open, and fires no new one.
        if down.is_some() || node.status.reachability != Reachability::Down {
            let caused_by = down.as_ref().map(|it| it.target);
            let reported = view.alerts.reports.get(&node.id).into_iter().flatten().cloned();
            let own = reported.chain(of_announcements(node, &names, announced));
            all.extend(own.map(|mut it| {
                // A namespace shows the problem to its tenant.
                it.namespace.take_if(|_| !OF_NAMESPACES.contains(&it.rule));
                AlertProblem { caused_by, sites: 0, ..it }
            }));
        }
        all.extend(down);
    }

    all.retain(|it| !it.rule.is_merged() || it.caused_by.is_none());
    for problem in all.iter_mut().filter(|it| it.rule.is_merged()) {
        (problem.target, problem.name) = (CLUSTER.0, CLUSTER.1.to_owned());
        // Version 0.12 names the node here.
        if problem.rule == AlertRule::LogsLost {
            problem.summary = "Log lines were lost".into();
        }
    }
    let mut seen = BTreeSet::new();
    all.retain(|it| seen.insert(it.key()));
    all
}

/// A drained node is expected to be turned off.
fn down(node: &Node, names: &NodeNames<'_>) -> Option<AlertProblem> {
    if node.status.reachability != Reachability::Down
        || node.spec.availability == Availability::Drain && !node.is_witness()
    {
        return None;
    }
    let name = &node.description.hostname;
    let summary = format!("Node {} is down", names.get(node.id));
    let step = "Check its power, its network and its daemon. If it is off on purpose, drain it.";
    let is_plain = name.parse::<Name>().is_ok() && !names.is_shared(name);
    let reference = if is_plain { name.clone() } else { node.id.short() };
    let texts: [&str; _] = [&summary, "its daemon does not answer the other nodes", step];
    let advice = Verb::NodeTasks.of(&reference);
    Some(problem::new(AlertRule::NodeDown, (AlertTarget::Node(node.id), name), texts, advice))
}

fn of_announcements(
    node: &Node,
    names: &NodeNames<'_>,
    announced: &Announcements,
) -> Vec<AlertProblem> {
    let kinds = [
        (
            (&announced.full_disks, AlertRule::DiskUsage, Verb::DiskUsage),
            ["has a full disk", "Free space on that node."],
        ),
        (
            (&announced.quarantined, AlertRule::Quarantine, Verb::Status),
            ["is in quarantine", "Check the log of that node, and its link to the leader."],
        ),
        (
            (&announced.taken_ports, AlertRule::PortTaken, Verb::Doctor),
            ["cannot open a published port", "Stop the other program, or publish another port."],
        ),
    ];
    let found = kinds.into_iter().filter_map(|((reasons, rule, verb), [what, step])| {
        let cause = reasons.get(&node.id)?.trim().replace('\n', "; ");
        let summary = format!("Node {} {what}", names.get(node.id));
        let object = (AlertTarget::Node(node.id), node.description.hostname.as_str());
        Some(problem::new(rule, object, [&summary, &cause, step], verb.alone()))
    });
    found.collect()
}
