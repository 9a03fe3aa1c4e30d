//! The policy for the options of a standalone container.

use swarm_access::policy;
use swarm_model::feature::Feature;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::service::ServiceSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::standalone::StandaloneSpec;
use swarm_model::tenant::{Level, NamespaceRecord};
use swarm_model::view::View;
use swarm_runtime::standalone_options::StandaloneOptions;
use swarm_runtime::{Cpu, Owner, Sharing};

/// The CPU weight of a task that asks for none.
const SHARES: u64 = 1024;

pub(super) fn check(view: &View, record: &NamespaceRecord, spec: &ServiceSpec) -> Vec<SpecError> {
    let level = record.spec.level;
    let Some(standalone) = spec.task_template.standalone().filter(|_| level > Level::Privileged)
    else {
        return Vec::new();
    };
    let StandaloneSpec { annotations: _, node: _, input: _, auto_remove: _, local_volumes: _ } =
        standalone;
    let StandaloneOptions {
        sharing,
        cpu: Cpu { shares, set: _ },
        borrowed,
        log: _,
        bound,
        links: _,
    } = match StandaloneOptions::read(Some(standalone)) {
        Ok(options) => options,
        Err(reason) => return vec![SpecError::new("Standalone.Annotations", reason)],
    };
    let Sharing { network, pid, ipc, host_uts } = &sharing;
    let is_foreign = |id: &str| !id.parse().is_ok_and(|id| is_neighbour(view, record, id));
    let is_outside = |owner: &Option<Owner>| {
        owner.as_ref().is_some_and(|it| it.container().is_none_or(is_foreign))
    };
    let shared = "sharing with the node, or with any but a standalone container of this namespace";
    let rules = [
        (network.as_deref().is_some_and(is_foreign), "NetworkMode", shared),
        (is_outside(pid), "PidMode", shared),
        (is_outside(ipc), "IpcMode", shared),
        (*host_uts, "UTSMode", "sharing with the node"),
        (borrowed.iter().any(|it| !is_neighbour(view, record, it.owner)), "VolumesFrom", shared),
        (record.tenant.is_some() && shares > Some(SHARES), "CpuShares", "a weight above 1024"),
    ];
    let addresses = bound
        .iter()
        .filter(|_| record.is_sandboxed())
        .filter_map(|it| record.spec.listen_refusal(it.1));
    let broken = rules.into_iter().filter(|it| it.0);
    broken
        .map(|(_, field, what)| SpecError::new(field, format!("the level {level} forbids {what}")))
        .chain(addresses.map(|it| SpecError::new("PortBindings", it)))
        .collect()
}

/// Whether `id` is a standalone container of the namespace that has nothing of the node. A container may outlive
/// its peer, whose volumes stay while others borrow them.
fn is_neighbour(view: &View, record: &NamespaceRecord, id: ServiceId) -> bool {
    let is_gone = || {
        let mut others = view
            .services_with(Feature::Standalone)
            .filter(|it| it.spec.namespace != record.spec.name);
        !view.tasks.contains_key(&TaskId::from_raw(id.raw()))
            && !others.any(|it| {
                StandaloneOptions::of(&it.template).borrowed.iter().any(|it| it.owner == id)
            })
    };
    view.services.get(&id).map_or_else(is_gone, |it| {
        let Sharing { pid, ipc, .. } = StandaloneOptions::of(&it.template).sharing;
        it.spec.namespace == record.spec.name
            && it.template.standalone().is_some()
            && ![pid, ipc].contains(&Some(Owner::Host))
            && policy::of_service(view, record, &it.spec).is_empty()
    })
}
