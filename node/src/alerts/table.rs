//! The changes that nodes make to the table of alerts by themselves.

use swarm_model::alert::AlertEdit;
use swarm_model::command::Op;
use swarm_model::encoding::Format;
use swarm_model::node::{Node, Reachability};
use swarm_model::view::View;
use swarm_state::readers::SETTLED;

use crate::core::Core;

/// Whether a node may write to the table unasked. The first entry keeps older programs from reading the state, so
/// it waits while a node may just have been upgraded.
pub(super) fn is_writable(core: &Core, view: &View) -> bool {
    let now = core.clock.now();
    let is_settled = |node: &Node| {
        node.status.incarnation.boot() == 1
            || node.status.reachability == Reachability::Down
            || now.since(node.meta.updated_at) >= SETTLED
    };
    let is_used = !view.alerts.is_empty();
    view.nodes
        .values()
        .all(|it| !it.description.predates(Format::Tenth) && (is_used || is_settled(it)))
}

/// Proposes an edit that only the leader may make, and returns whether it was applied.
pub(super) async fn decide(core: &Core, edit: AlertEdit) -> bool {
    let command = core.own_command(Op::Alerts(Box::new(edit)));
    core.consensus.propose(&command).await.is_ok_and(|it| it.outcome.is_ok())
}

/// Sends an edit to the leader.
pub(super) async fn report(core: &Core, edit: AlertEdit) -> Result<(), String> {
    Box::pin(crate::data::volumes::propose_own(core, Op::Alerts(Box::new(edit)), None)).await
}
