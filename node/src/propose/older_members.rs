//! Leaves out of a command what a translator derived, if an older member could not read it.
//!
//! A deploy must keep working during an upgrade. The model derives nearly the same settings from the stored spec.
//! What a user asks for explicitly stays in the command, so that the command is refused with the reason.

use swarm_model::access::AccessEdit;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::NodeId;
use swarm_model::object::ObjectSpec;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::tenant::{Allowance, NamespaceEdit};
use swarm_model::view::View;
use swarm_runtime::apparmor::UNCONFINED;
use swarm_state::readers::all_read;

/// `op` as the node `own` can propose it to the members in `view`.
pub(super) fn adapt(view: &View, own: NodeId, mut op: Op) -> Op {
    let adapt = |spec: &mut ServiceSpec| {
        // Before version 0.9.0, pods have no identity.
        if let RuntimeSpec::Container(container) = &mut spec.task_template.runtime
            && spec.owner.resource.is_some()
            && container
                .identity
                .as_ref()
                .is_some_and(|it| it.projections.is_empty() && !it.api_socket)
            && !all_read(view, own, &*container)
        {
            container.identity = None;
        }
        if !spec.failover.is_default() && !all_read(view, own, &*spec) {
            spec.failover.drop_derived(spec.owner.resource.is_none());
        }
        // Version 0.6.0 accepted this option, and runs every container without a profile.
        if let RuntimeSpec::Container(container) = &mut spec.task_template.runtime
            && container.apparmor_profile.as_deref() == Some(UNCONFINED)
            && !all_read(view, own, &*container)
        {
            container.apparmor_profile = None;
        }
        // Version 0.6.0 accepted the log options of Docker's clients and of Compose files, without an effect.
        if let RuntimeSpec::Container(container) = &mut spec.task_template.runtime
            && container.log.is_some()
            && !all_read(view, own, &*container)
        {
            container.log = None;
        }
    };
    if let Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } = &mut op {
        adapt(spec);
    } else if let Op::EditAll { edits } = &mut op {
        edits.retain(|edit| {
            !matches!(edit, Edit::Access(it) if matches!(**it, AccessEdit::KeepHome(..)))
                || all_read(view, own, edit)
        });
        for edit in edits {
            // Before version 0.10.0, the ports of a balancer have only numbers.
            if let Edit::CreateObject { spec, .. } | Edit::UpdateObject { spec, .. } = edit
                && let ObjectSpec::Balancer(balancer) = &mut **spec
                && balancer.owner.resource.is_some()
                && !all_read(view, own, &*balancer)
            {
                balancer.local_only = false;
                balancer
                    .ports
                    .iter_mut()
                    .for_each(|it| (it.name, it.target_label) = Default::default());
            }

            if let Edit::CreateService { spec, .. } | Edit::UpdateService { spec, .. } = edit {
                adapt(spec);
            }
        }
    }
    op
}

/// Why older members could not read `op`, although its format does not show that: allowances are stored as texts.
pub(super) fn obstacle(view: &View, op: &Op) -> Option<String> {
    let Op::EditAll { edits } = op else { return None };
    let has_host = |edit: &Edit| {
        let Edit::Namespace(edit) = edit else { return false };
        let (NamespaceEdit::Create(spec) | NamespaceEdit::Update(spec, _)) = &**edit else {
            return false;
        };
        spec.allow.iter().any(|it| matches!(it, Allowance::Host(_)))
    };
    let reason = "the allowance host= needs version 0.13.0 on all nodes: upgrade the cluster";
    (edits.iter().any(has_host) && !view.all_run("0.13.0")).then(|| reason.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::container::ContainerSpec;
    use swarm_model::fuzz::sample;
    use swarm_model::id::ServiceId;
    use swarm_model::node::Role;
    use swarm_model::service::ServiceMode;
    use swarm_model::task_template::TaskTemplate;

    use super::*;

    #[test]
    fn older_member_gets_no_request_to_run_without_apparmor() {
        let op = |profile: Option<&str>| {
            let apparmor_profile = profile.map(str::to_owned);
            let container = ContainerSpec { apparmor_profile, ..ContainerSpec::default() };
            let runtime = RuntimeSpec::Container(Box::new(container));
            let template = TaskTemplate { runtime, ..TaskTemplate::default() };
            let spec = ServiceSpec::new("web".parse().unwrap(), ServiceMode::Global {}, template);
            Op::CreateService { id: ServiceId::from_raw(1), spec: Box::new(spec) }
        };
        for (version, asked, expect) in [
            ("0.6.0", UNCONFINED, None),
            ("0.6.0", "own", Some("own")),
            (env!("CARGO_PKG_VERSION"), UNCONFINED, Some(UNCONFINED)),
        ] {
            let mut other = sample::node(NodeId::from_raw(2), Role::Manager);
            other.description.version = version.to_owned();
            let nodes = [(other.id, Arc::new(other))].into_iter().collect();
            let view = View { nodes, ..View::default() };
            let adapted = adapt(&view, NodeId::from_raw(1), op(Some(asked)));
            assert_eq!(adapted, op(expect), "{version} {asked}");
        }
    }
}
