//! Decides which changes are accepted while the disk is full: those that stop or remove something, and the nodes'
//! own reports. The tables write them into space of their own (`state/src/store/disk/reserve.rs`).

use swarm_model::access::AccessEdit;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::ServiceId;
use swarm_model::kind::Kind;
use swarm_model::node::Availability;
use swarm_model::op_table::Effect;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::tenant::NamespaceEdit;
use swarm_model::view::View;

/// Whether `op` may free space, or is needed to finish such a change.
pub(crate) fn is_cleanup(view: &View, op: &Op) -> bool {
    if let Op::UpdateService { id, spec, .. } = op {
        return stops_tasks(view, *id, spec);
    }
    if let Op::UpdateNode { spec, .. } = op {
        return spec.availability != Availability::Active;
    }
    if let Op::EditAll { edits } = op {
        // Clients store their own records with a removal, so other edits may accompany it.
        let frees = |edit: &Edit| match edit {
            Edit::RemoveService { .. }
            | Edit::RemoveObject { .. }
            | Edit::RemoveResource { .. } => true,
            // A full disk must not prevent a revocation.
            Edit::Access(edit) => matches!(
                **edit,
                AccessEdit::RemoveAccount(_)
                    | AccessEdit::RemoveCredential(_)
                    | AccessEdit::RemoveGrant(_)
                    | AccessEdit::RemoveRole(_)
            ),
            Edit::Namespace(edit) => matches!(**edit, NamespaceEdit::Remove(_)),
            Edit::UpdateService { id, spec, .. } => stops_tasks(view, *id, spec),
            // A client marks a volume or a resource first, and removes it when its users are gone.
            Edit::UpdateObject { spec, .. } => spec.kind() == Kind::Volume,
            Edit::PutResource { spec, .. } => spec.links.iter().any(|it| it == "terminating"),
            Edit::CreateObject { .. }
            | Edit::CreateService { .. }
            | Edit::Amend(_)
            | Edit::Require { .. } => false,
        };
        let creates = |edit: &Edit| matches!(edit, Edit::CreateService { .. });
        return edits.iter().any(frees) && !edits.iter().any(creates);
    }
    if let Op::EditRecords(edits) = op {
        return edits.iter().all(|it| it.key.starts_with(swarm_model::record::COPIES));
    }
    op.has(Effect::Cleans)
}

/// Whether `new` gives the service `id` fewer tasks, or suspends it.
fn stops_tasks(view: &View, id: ServiceId, new: &ServiceSpec) -> bool {
    view.services.get(&id).is_some_and(|service| is_smaller(&service.spec, new))
}

fn is_smaller(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let most = |spec: &ServiceSpec| match spec.mode {
        ServiceMode::Replicated { replicas } => Some(replicas),
        ServiceMode::Global {} | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => {
            None
        }
    };
    most(new) < most(old) || most(new) == Some(0) || new.job.suspend && !old.job.suspend
}

#[cfg(test)]
mod tests {
    use swarm_model::fuzz::sample;

    use super::*;

    #[test]
    fn only_a_spec_with_fewer_tasks_is_a_cleanup() {
        let created = sample::ops().into_iter().find_map(|op| {
            if let Op::CreateService { spec, .. } = op { Some(*spec) } else { None }
        });
        let spec = created.expect("there is a sample of each operation");
        let with =
            |replicas| ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..spec.clone() };
        for (old, new, expect) in [(3, 2, true), (0, 0, true), (2, 2, false), (0, 1, false)] {
            assert_eq!(is_smaller(&with(old), &with(new)), expect, "{old} to {new}");
        }
        let mut suspended = with(1);
        suspended.job.suspend = true;
        assert!(is_smaller(&with(1), &suspended) && !is_smaller(&suspended, &with(1)));

        let id = ServiceId::from_raw(1);
        let remove = Edit::RemoveService { id, version: swarm_model::meta::Version(1) };
        let create = Edit::CreateService { id, spec: Box::new(spec.clone()) };
        let passes = |edits| is_cleanup(&View::default(), &Op::EditAll { edits });
        assert!(passes(vec![remove.clone()]) && !passes(vec![remove, create]));
    }
}
