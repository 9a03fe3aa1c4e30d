//! Leaves out of a command what a translator derived, if an older member could not read it.
//!
//! A deploy must keep working during an upgrade. The model derives nearly the same settings from the stored spec.
//! What a user asks for explicitly stays in the command, so that the command is refused with the reason.

use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::failover::FailoverSpec;
use swarm_model::id::NodeId;
use swarm_model::labels::KUBE_OBJECT_LABEL;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;
use swarm_state::readers::all_read;

/// `op` as the node `own` can propose it to the members in `view`.
pub(super) fn adapt(view: &View, own: NodeId, mut op: Op) -> Op {
    let adapt = |spec: &mut ServiceSpec| {
        if !spec.failover.is_default() && !all_read(view, own, &*spec) {
            let is_asked = !spec.labels.contains_key(KUBE_OBJECT_LABEL);
            let after_ms = spec.failover.after_ms.filter(|_| is_asked);
            spec.failover = FailoverSpec { after_ms, ..FailoverSpec::default() };
        }
    };
    if let Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } = &mut op {
        adapt(spec);
    } else if let Op::EditAll { edits } = &mut op {
        for edit in edits {
            if let Edit::CreateService { spec, .. } | Edit::UpdateService { spec, .. } = edit {
                adapt(spec);
            }
        }
    }
    op
}
