//! Checks that every member of a cluster can read a command before it is proposed.

use std::borrow::Cow;

use serde::Serialize;
use swarm_model::command::Op;
use swarm_model::encoding::{Format, beyond};
use swarm_model::id::NodeId;
pub use swarm_model::node::SETTLED;
use swarm_model::node::{Node, Reachability};
use swarm_model::view::View;

/// Checks whether a member runs a program that cannot read `value`, which is encoded in `format`. If so, returns
/// the reason for refusing the value. Members that are down are included, because they would stop at the record
/// when they come back. This node, `own`, is excluded, because a node can read what it writes.
pub fn unreadable<T: Serialize>(
    view: &View,
    own: NodeId,
    format: Format,
    value: &T,
) -> Option<String> {
    // Every release reads these formats.
    if format <= Format::Second {
        return None;
    }
    let beyond_it = |node: &Node| {
        let reads = Format::of_program(&node.description.version);
        (node.id != own && reads < format).then(|| beyond(reads, value)).flatten()
    };
    let (node, part) = view.nodes.values().find_map(|node| Some((node, beyond_it(node)?)))?;
    let (hostname, version) = (&node.description.hostname, &node.description.version);
    let same = view.nodes.values().filter(|other| other.description.hostname == *hostname);
    let name = if same.count() == 1 { hostname.clone() } else { node.id.to_string() };
    Some(format!(
        "upgrade {name} first: it runs version {version}, which cannot read {part}; if the node is lost for good, \
         remove it with `swarm node rm {name}`"
    ))
}

/// `view` with the members that have to read `op`. A node that is down need not read its own removal.
pub fn audience<'v>(view: &'v View, op: &Op) -> Cow<'v, View> {
    let mut view = Cow::Borrowed(view);
    if let Op::AbandonNode { id } = op
        && view.nodes.get(id).is_some_and(|it| it.status.reachability == Reachability::Down)
    {
        view.to_mut().nodes.remove(id);
    }
    view
}

/// Whether all members except this node, `own`, can read `value`, including members that are down.
pub fn all_read<T: Serialize>(view: &View, own: NodeId, value: &T) -> bool {
    let reads = |node: &Node| Format::of_program(&node.description.version);
    let others = view.nodes.values().filter(|node| node.id != own);
    let oldest = others.map(|node| reads(node)).min();
    oldest.is_none_or(|oldest| oldest == Format::NEWEST || beyond(oldest, value).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::cluster::{ClusterSpec, WorkerChanges};
    use swarm_model::command::Command;
    use swarm_model::container::ContainerSpec;
    use swarm_model::edit::Edit;
    use swarm_model::fuzz::sample;
    use swarm_model::meta::{Revision, Term};
    use swarm_model::probe::{Check, Probe, ProbeTiming};
    use swarm_model::task_template::TaskTemplate;

    use crate::codec;
    use crate::machine::Machine;

    /// Nodes 1, 2, … with these versions, all called `edge-1`.
    fn cluster(versions: &[&str]) -> Machine {
        let mut machine = Machine::new();
        let Some(Op::InitCluster { node, .. }) = sample::ops().into_iter().next() else {
            unreachable!("the first sample creates the cluster")
        };
        for (at, version) in (1u32..).zip(versions) {
            let mut node = node.clone();
            (node.id, node.addr) = (NodeId::from_raw(at.into()), format!("10.0.0.{at}:2377"));
            node.description.version = (*version).to_owned();
            let op = match sample::ops().into_iter().next() {
                Some(Op::InitCluster { id, spec, ca_certificate, .. }) if at == 1 => {
                    Op::InitCluster { id, spec, ca_certificate, node }
                }
                _ => Op::AddNode(node),
            };
            let command = Command { request: None, ..sample::command(op) };
            let outcome = machine.apply(Revision(at.into()), Term(1), &command);
            assert!(outcome.0.is_ok(), "{outcome:?}");
        }
        machine
    }

    #[test]
    fn member_of_an_older_version_is_named_with_the_part_that_it_cannot_read() {
        let spec = ClusterSpec { worker_changes: WorkerChanges::Refuse, ..ClusterSpec::default() };
        let own = NodeId::from_raw(1);
        let refused = |versions| unreadable(cluster(versions).view(), own, Format::Third, &spec);
        assert_eq!(refused(&["0.2.0", "0.2.1"]), None);
        assert_eq!(refused(&["0.1.0"]), None, "this node's own version is ignored");
        let reason = refused(&["0.2.0", "0.1.0"]).expect("node 2 is too old");
        let id = NodeId::from_raw(2);
        let start = format!(
            "upgrade {id} first: it runs version 0.1.0, which cannot read ClusterSpec.WorkerChanges"
        );
        assert!(reason.starts_with(&start), "{reason}");
    }

    #[test]
    fn older_member_that_is_down_need_not_read_its_own_removal() {
        let (own, id) = (NodeId::from_raw(1), NodeId::from_raw(2));
        let op = Op::AbandonNode { id };
        let is_read = |third, reachability| {
            let mut view = View::clone(cluster(&["0.7.0", "0.6.0", third]).view());
            let mut node = Node::clone(&view.nodes[&id]);
            node.status.reachability = reachability;
            view.nodes.insert(id, node.into());
            all_read(&audience(&view, &op), own, &op)
        };
        assert!(is_read("0.7.0", Reachability::Down));
        assert!(!is_read("0.7.0", Reachability::Ready) && !is_read("0.6.0", Reachability::Down));
    }

    #[test]
    fn each_field_of_the_seventh_format_is_refused_with_an_older_member() {
        let own = NodeId::from_raw(1);
        let edits = include_str!("../golden/settings-7.json");
        let edits: [Edit; 6] = serde_json::from_str(edits).expect("valid edits");
        let parts = [
            "NetworkReference.Address",
            "TaskTemplate.ListenAddresses",
            "UpdatePolicy.Hold",
            "UpdatePolicy.Hold",
            "UpdatePolicy.WaitForNodes",
            "JobPolicy.Suspend",
        ];
        for (part, edit) in parts.into_iter().zip(edits) {
            let command = sample::command(Op::EditAll { edits: vec![edit] });
            let bytes = codec::encode_command(&command).expect("small");
            assert_eq!(codec::format_of_command(&bytes), Some(Format::Seventh), "{part}");
            let refused = |other| {
                unreadable(cluster(&["0.6.0", other]).view(), own, Format::Seventh, &command)
            };
            let reason = refused("0.5.2").expect(part);
            assert!(reason.contains(&format!("0.5.2, which cannot read {part};")), "{reason}");
            assert_eq!(refused(env!("CARGO_PKG_VERSION")), None);
        }
    }

    #[test]
    fn waiting_for_readiness_needs_the_seventh_format() {
        let template = TaskTemplate { wait_for_ready: true, ..TaskTemplate::default() };
        let all =
            |other| all_read(cluster(&["0.6.0", other]).view(), NodeId::from_raw(1), &template);
        assert!(all(env!("CARGO_PKG_VERSION")) && !all("0.5.2"));
    }

    #[test]
    fn dockers_timing_of_a_probe_needs_the_seventh_format() {
        let all = |docker_timing, other| {
            let health = Some(Probe { docker_timing, ..Probe::new(Check::Tcp { port: 80 }) });
            let template = TaskTemplate { health, ..TaskTemplate::default() };
            all_read(cluster(&["0.6.0", other]).view(), NodeId::from_raw(1), &template)
        };
        assert!(all(true, env!("CARGO_PKG_VERSION")) && !all(true, "0.5.2"));
        assert!(all(false, "0.5.2"));
    }

    #[test]
    fn timing_for_the_health_check_of_an_image_needs_the_seventh_format() {
        let all = |health_timing, other| {
            let spec = ContainerSpec { health_timing, ..ContainerSpec::default() };
            all_read(cluster(&["0.6.0", other]).view(), NodeId::from_raw(1), &spec)
        };
        let timing = Some(ProbeTiming { retries: 5, ..ProbeTiming::default() });
        assert!(all(timing, env!("CARGO_PKG_VERSION")) && !all(timing, "0.5.2"));
        assert!(all(None, "0.5.2"));
    }

    #[test]
    fn the_oldest_other_member_determines_the_common_format() {
        let spec = ClusterSpec { worker_changes: WorkerChanges::Refuse, ..ClusterSpec::default() };
        let all = |versions| all_read(cluster(versions).view(), NodeId::from_raw(1), &spec);
        assert!(all(&["0.1.0"]) && all(&["0.1.0", "0.2.0", env!("CARGO_PKG_VERSION")]));
        assert!(!all(&["0.2.0", env!("CARGO_PKG_VERSION"), "0.1.0", "0.2.0"]));
    }
}
