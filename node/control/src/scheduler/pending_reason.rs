//! Why a task has no node yet, in one line.

use std::fmt::Write as _;

use swarm_model::node_name::NodeName;
use swarm_model::ordering::OrderBy as _;

use super::filter::Refusal;

/// Maximum number of different reasons in one line.
pub(super) const GROUPS_MAX: usize = 6;

/// Why a task waits although room is being made for it.
pub(super) fn room_is_made(place: &NodeName, ending: usize) -> String {
    match ending {
        0 => format!("waits for tasks that are about to end on {place}"),
        1 => format!("waits for a task of lower priority to end on {place}"),
        many => format!("waits for {many} tasks of lower priority to end on {place}"),
    }
}

/// Why a task that can run on only one node does not fit on that node.
pub(super) fn node_does_not_fit(refusal: &Refusal<'_>) -> String {
    format!("its node does not fit ({refusal})")
}

/// Why no node is suitable, in one line. `nodes` is the number of nodes in the cluster. Nodes with the same reason
/// are counted together.
pub(super) fn no_suitable_node<'a>(
    refused: impl Iterator<Item = Refusal<'a>>,
    nodes: usize,
) -> String {
    if nodes == 0 {
        return "no suitable node (the cluster has no nodes)".to_owned();
    }
    // There are few distinct reasons, so a linear search is faster than sorting all refusals.
    let mut groups: Vec<(usize, Refusal<'a>)> = Vec::new();
    for refusal in refused {
        match groups.iter_mut().find(|(_, other)| other.is_like(&refusal)) {
            Some((count, most_free)) => {
                *count += 1;
                *most_free = refusal.max(*most_free);
            }
            None => groups.push((1, refusal)),
        }
    }
    groups.order_by_key(|(count, refusal)| (std::cmp::Reverse(*count), *refusal));
    let mut line = "no suitable node (".to_owned();
    for (at, (count, refusal)) in groups.iter().take(GROUPS_MAX).enumerate() {
        let separator = if at == 0 { "" } else { "; " };
        // Writing to a String cannot fail.
        let _infallible = match count {
            1 => write!(line, "{separator}1 node: {refusal}"),
            many => write!(line, "{separator}{many} nodes: {refusal:#}"),
        };
    }
    if let Some(more) = groups.len().checked_sub(GROUPS_MAX).filter(|more| *more > 0) {
        let noun = if more == 1 { "reason" } else { "reasons" };
        let _infallible = write!(line, "; {more} more {noun}");
    }
    line.push(')');
    line
}
