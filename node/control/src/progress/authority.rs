//! Whether the cluster's certificate authority (CA) was replaced, and if not, which nodes the replacement is still
//! waiting for.

use swarm_model::node::{Node, Reachability};
use swarm_model::view::View;

use super::report::{Ending, Phase, Progress};

/// Reports the progress of the CA replacement with this `number`. A replacement also counts as complete if a later
/// replacement has completed.
pub fn replacement(view: &View, number: u64) -> Progress {
    let Some(authority) = view.cluster.as_deref().map(|cluster| &cluster.authority) else {
        return Progress::new(Phase::Starting, "this node has no replica yet".to_owned());
    };
    let outdated = view.nodes.values().filter(|node| node.certificate.ca != authority.number);
    let (ready, absent): (Vec<&Node>, Vec<&Node>) = outdated
        .map(AsRef::as_ref)
        .partition(|node| node.status.reachability == Reachability::Ready);
    if authority.number < number || authority.is_being_replaced() {
        let message = match ready[..] {
            [] => "new certificates: all reachable nodes have theirs".to_owned(),
            _ => format!("new certificates: waiting for {}", names(&ready)),
        };
        return Progress::new(Phase::Updating, message);
    }
    let absent = match absent[..] {
        [] => String::new(),
        _ => format!("; nodes that get their certificates when they are back: {}", names(&absent)),
    };
    Progress::new(Phase::Ended(Ending::CaReplaced), format!("the CA was replaced{absent}"))
}

fn names(nodes: &[&Node]) -> String {
    let mut names: Vec<_> = nodes.iter().map(|node| node.description.hostname.as_str()).collect();
    names.sort_unstable();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::authority::{Authority, FormerAuthority};
    use swarm_model::cluster::Cluster;
    use swarm_model::fuzz::sample;
    use swarm_model::id::NodeId;
    use swarm_model::node::Role;

    use super::*;

    /// A cluster after replacement 2 began. Nodes a and b can be reached, node c cannot. `is_trusted` says whether
    /// the previous CA is still valid. `certificates` has, for each node, the number of the CA that signed its
    /// certificate.
    fn view(is_trusted: bool, certificates: [u64; 3]) -> View {
        let former = FormerAuthority { certificate: vec![1], bridge: vec![2], trusted: is_trusted };
        let authority = Authority { number: 2, former: vec![former] };
        let node = |(at, ca): (u8, u64)| {
            let mut node = sample::node(NodeId::from_raw(at.into()), Role::Worker);
            node.description.hostname = char::from(b'a' + at).to_string();
            node.certificate.ca = ca;
            node.status.reachability =
                if at == 2 { Reachability::Down } else { Reachability::Ready };
            (node.id, Arc::new(node))
        };
        View {
            nodes: (0..).zip(certificates).map(node).collect(),
            cluster: Some(Arc::new(Cluster { authority, ..sample::cluster() })),
            ..View::default()
        }
    }

    #[test]
    fn a_replacement_ends_when_no_earlier_ca_is_valid() {
        let check = |view: &View, number, phase, message: &str| {
            let found = replacement(view, number);
            assert_eq!((found.phase, found.message.as_str()), (phase, message));
        };
        let ended = Phase::Ended(Ending::CaReplaced);
        let left = "new certificates: waiting for a, b";
        check(&view(true, [1, 0, 1]), 2, Phase::Updating, left);
        let left = "new certificates: all reachable nodes have theirs";
        check(&view(true, [2, 2, 1]), 2, Phase::Updating, left);
        check(&view(false, [2, 2, 2]), 2, ended, "the CA was replaced");
        check(&view(false, [2, 2, 2]), 1, ended, "the CA was replaced");
        let absent = "the CA was replaced; nodes that get their certificates when they are back: c";
        check(&view(false, [2, 2, 1]), 2, ended, absent);
        // The replica is behind: it does not know of replacement 3 yet.
        check(
            &view(false, [2, 2, 2]),
            3,
            Phase::Updating,
            "new certificates: all reachable nodes have theirs",
        );
        check(&View::default(), 1, Phase::Starting, "this node has no replica yet");
    }
}
