//! Checks new settings of a namespace, which come from a request or from Kubernetes objects.

use swarm_gate::Pass;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::resources::Limits;
use swarm_model::tenant::{Amounts, NamespaceEdit, NamespaceRecord, NamespaceSpec};
use swarm_model::view::View;
use swarm_state::readers::all_read;

use crate::declarations::applied::Records;
use crate::errors::ApiError;

const ALLOWANCES_MAX: usize = 256;

/// `new`, with the default limits that its quota implies, and without those that a lifted quota has implied.
pub(crate) fn completed(
    old: &NamespaceSpec,
    mut new: NamespaceSpec,
    is_tenant: bool,
) -> Result<NamespaceSpec, ApiError> {
    let mut implied = NamespaceSpec { quota: old.quota, ..NamespaceSpec::default() };
    implied.complete();
    new.default_limits
        .cpu
        .take_if(|it| new.quota.cpu.is_none() && Some(*it) == implied.default_limits.cpu);
    new.default_limits
        .memory
        .take_if(|it| new.quota.memory.is_none() && Some(*it) == implied.default_limits.memory);
    new.complete();
    new.trust = crate::images::image_trust::canonical(&new.trust)?;
    let Limits { cpu, memory, pids } = new.default_limits;
    let reason = if cpu.is_some_and(|it| it.0 < 10)
        || memory.is_some_and(|it| it.0 < 1 << 20)
        || pids == Some(0)
    {
        "DefaultLimits: a task needs at least 0.01 CPUs, 1 MiB and one process"
    } else if new.allow.len() > ALLOWANCES_MAX {
        "Allow: a namespace has at most 256 allowances"
    } else if new.quota.storage.is_some() && !is_tenant {
        "Quota.StorageBytes: only a tenant has storage of its own: see `swarm namespace create`"
    } else {
        return Ok(new);
    };
    Err(ApiError::invalid(reason))
}

/// The changes of settings that follow from the resources of a declaration, and warnings.
pub(crate) fn edits(
    pass: &Pass,
    view: &View,
    records: &Records,
) -> Result<(Vec<Edit>, Vec<String>), ApiError> {
    let stored = records.stored.iter().map(|(_, it)| (&it.key, Some(&*it.body)));
    let written = stored.chain(records.removed.iter().map(|it| (it, None)));
    let (mut edits, mut warnings) = (Vec::new(), Vec::new());
    for [old, new] in
        swarm_kube::namespace_settings(view, written, &mut warnings).map_err(ApiError::invalid)?
    {
        let record = view.namespaces.get(&old.name);
        let new = completed(&old, new, record.is_some_and(|it| it.tenant.is_some()))?;
        if new != old {
            edits.push(Edit::Namespace(Box::new(NamespaceEdit::Update(
                new,
                record.map(|it| it.version),
            ))));
        }
    }
    if !edits.is_empty()
        && (pass.rights().is_on_worker()
            || !all_read(view, pass.node_id(), &Op::EditAll { edits: edits.clone() }))
    {
        let warning = "quotas, default limits and levels change only through a manager, and when all nodes have \
                       version 0.9.0: apply these objects again then";
        return Ok((Vec::new(), vec![warning.to_owned()]));
    }
    Ok((edits, warnings))
}

/// Warnings about what stored settings mean for the services that exist.
pub(crate) fn consequences(pass: &Pass, record: &NamespaceRecord) -> Vec<String> {
    let (name, view, mut all) = (&record.spec.name, pass.widest_view(), Vec::new());
    if !pass.quota_used(name).is_within(record.most()) {
        all.push(format!(
            "namespace {name} uses more than its quota: its services run on, but cannot grow"
        ));
    }
    if !Amounts::of_task(&Default::default(), record.limits()).is_within(record.most()) {
        all.push("a task with the default limits does not fit into the quota".to_owned());
    }
    let writable = record.spec.binds().filter(|it| record.is_sandboxed() && !it.read_only);
    all.extend(
        writable.map(|it| {
            format!("the tenant writes to {} as root: keep it on a nosuid mount", it.path)
        }),
    );
    for other in view.namespaces.iter().filter(|it| it.spec.name != *name) {
        let shared = record.spec.ports().find(|it| other.spec.has_port(*it));
        all.extend(
            shared
                .map(|it| format!("the namespace {} may publish port {it}, too", other.spec.name)),
        );
    }
    let own = view.services.values().filter(|it| it.spec.namespace == *name && !it.removing);
    let unlimited: Vec<_> = own
        .filter(|it| it.template.resources.limits.memory.is_none())
        .map(|it| it.spec.name.as_str())
        .collect();
    if let Some(limit) = record.spec.default_limits.memory.filter(|_| !unlimited.is_empty()) {
        all.push(format!(
            "new tasks of {} get the default memory limit of {limit}: give them their own, or use `swarm \
             namespace update {name} --default-limit memory=SIZE`", unlimited.join(", ")));
    }
    all.extend(pass.violations(name).iter().map(|(service, fields)| {
        format!(
            "service {service} keeps running, but only administrators can change or enter it: {}",
            fields.join("; ")
        )
    }));
    all
}
