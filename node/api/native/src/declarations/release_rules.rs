//! What a release adds to a plain comparison of objects: it tests the configuration that it changes, repeats no
//! one-time work, and hides no data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarm_access::Action;
use swarm_access::resources::{SERVICES, UPDATE};
use swarm_control::declare::{Declared, Steps, declare};
use swarm_control::host_ports::changes_ports_and_more;
use swarm_fleet::render::COVER;
use swarm_model::amendment::Amend;
use swarm_model::anchor::StoreName;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::port::{HostPort, Port, PublishMode};
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;
use swarm_net::clock::RandomIds;
use swarm_state::readers::all_read;

use super::applied::Records;
use crate::declarations::options::{Occasion, Options};
use crate::errors::ApiError;
use crate::state::Api;

/// The steps for a declaration, and the command for them; `None` if nothing changes.
pub(super) fn decide(
    api: &Api,
    view: &View,
    options: &Options,
    (mut declared, records): (Declared, &Records),
) -> Result<(Steps, Option<Op>), ApiError> {
    declared.services.iter_mut().for_each(|it| leave_uncovered(view, it));
    let mut steps = declare(view, &declared, &mut RandomIds)?;
    if options.release.is_some() && restart_readers(view, (records, options), &steps, &mut declared)
    {
        steps = declare(view, &declared, &mut RandomIds)?;
    }

    let edits = Vec::from_iter(steps.steps.iter().filter_map(|it| it.edit.as_ref()));
    for (store, text) in swarm_data::guard::judge_remount(view, &edits) {
        if options.keeps_data {
            return Err(ApiError::conflict(format!(
                "{text}: mount it again, or confirm with --leave-data"
            )));
        }
        // A folder gets its warning with each change of a service.
        steps.notes.extend(matches!(store, StoreName::Volume(_)).then_some(text));
    }

    let settled = match options.occasion {
        Occasion::Rollback | Occasion::Restore | Occasion::Repair => {
            settle_jobs(api, view, &mut steps)
        }
        Occasion::Deploy | Occasion::Adjustment | Occasion::Removal => Vec::new(),
    };
    let mut op = records.op(view, &steps);
    if let Some(Op::EditAll { edits }) = &mut op {
        edits.extend(settled);
        release_ports(api, view, edits);
    }
    Ok((steps, op))
}

/// Lets services swap ports: a service releases its ports just before the first edit that takes one of them.
fn release_ports(api: &Api, view: &View, edits: &mut Vec<Edit>) {
    let (mut takers, mut releases) = (BTreeMap::<HostPort, Vec<(usize, Port)>>::new(), Vec::new());
    for (at, edit) in edits.iter().enumerate() {
        let (Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. }) = edit else {
            continue;
        };
        let stored = view.services.get(id);
        if stored
            .is_some_and(|it| changes_ports_and_more(&it.spec.task_template, &spec.task_template))
        {
            return;
        }
        let held = stored.into_iter().flat_map(|it| &it.spec.task_template.ports);
        // The scheduler swaps host ports.
        let held = held.filter(|port| port.mode == PublishMode::Ingress);
        let first_taker = held.filter_map(|port| {
            takers.get(&port.host())?.iter().find(|(_, it)| it.excludes(port)).map(|it| it.0)
        });
        releases.extend(first_taker.min().map(|at| (at, *id)));
        for port in &spec.task_template.ports {
            takers.entry(port.host()).or_default().push((at, *port));
        }
    }

    releases.sort_unstable();
    for (at, service) in releases.into_iter().rev() {
        let edit = Edit::Amend(Box::new(Amend::ReleasePorts { service }));
        // With an older node, the cluster refuses the swap as a conflict.
        if all_read(view, api.backend.node_id(), &edit) {
            edits.insert(at, edit);
        }
    }
}

/// A service of 0.12 has a folder's files beside those of its image. It may need them, and must not restart.
fn leave_uncovered(view: &View, spec: &mut ServiceSpec) {
    if spec.task_template.runtime.program().mounts.iter().all(|it| it.source != COVER) {
        return;
    }
    let Some(old) =
        view.service_declared_as(spec).map(|it| it.spec.task_template.runtime.program())
    else {
        return;
    };
    let files =
        || old.configs.iter().map(|it| &it.target).chain(old.secrets.iter().map(|it| &it.target));
    spec.task_template.runtime.program_mut().mounts.retain(|mount| {
        mount.source != COVER
            || old.mounts.contains(mount)
            || !files().any(|it| Path::new(it).starts_with(&mount.target))
    });
}

/// Replaces the pods that read a changed ConfigMap or Secret, which they would otherwise try only at their next
/// start. Returns whether there are any.
fn restart_readers(
    view: &View,
    (records, options): (&Records, &Options),
    steps: &Steps,
    declared: &mut Declared,
) -> bool {
    let of_secrets = steps.steps.iter().filter_map(|step| match &step.edit {
        Some(Edit::UpdateObject { spec, .. }) => spec.owner().resource.as_deref(),
        _ => None,
    });
    let values = |body: &str| {
        let json: serde_json::Value = serde_json::from_slice(body.as_bytes()).unwrap_or_default();
        [json["data"].clone(), json["binaryData"].clone()]
    };
    let stored = records.stored.iter().map(|(_, spec)| spec).filter(|new| {
        view.resources.get(&new.key).is_none_or(|old| {
            old.spec.body != new.body && values(&old.spec.body) != values(&new.body)
        })
    });
    let changed = BTreeSet::from_iter(
        stored.map(|it| &it.key).chain(of_secrets).chain(&records.removed).chain(&options.changed),
    );

    let mut has_readers = false;
    for spec in declared.services.iter_mut().filter(|it| !it.mode.is_job()) {
        let inputs =
            spec.task_template.inputs().into_iter().flat_map(|it| it.files().chain(it.variables()));
        let is_reader = inputs
            .filter_map(|it| it.source.as_ref())
            .any(|it| changed.contains(&it.key(&spec.namespace)));
        if let Some(old) = view.service_declared_as(spec).filter(|_| is_reader) {
            spec.task_template.force_update = old.spec.task_template.force_update.saturating_add(1);
            has_readers = true;
        }
    }
    has_readers
}

/// The edits that keep the jobs among `steps` from running.
fn settle_jobs(api: &Api, view: &View, steps: &mut Steps) -> Vec<Edit> {
    let mut settled = Vec::new();
    for step in &mut steps.steps {
        if let Some(Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. }) =
            &step.edit
            && spec.mode.is_job()
            && spec.schedule.is_none()
        {
            let edit = Edit::Amend(Box::new(Amend::SettleRun { service: *id }));
            match all_read(view, api.backend.node_id(), &edit) {
                true => settled.push(edit),
                // An older node would start the job, so it stays as it is.
                false => step.edit = None,
            }
        }
    }
    settled
}

/// The node keeps records about a release with its own rights, so the caller must have some in that namespace.
pub(crate) fn check_writer(api: &Api) -> Result<(), ApiError> {
    let (rights, namespace) =
        (api.backend.rights(), api.backend.selection().namespace().unwrap_or_default());
    if !rights.writes_in(Some(&namespace)) {
        rights.check(&Action::new(UPDATE, SERVICES, Some(&namespace)))?;
    }
    Ok(())
}
