//! Applies the releases of a site like `swarm apply --prune`, as the hub's account. The site's policy and quota
//! therefore hold.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use http::StatusCode;
use swarm_access::{Need, Selection};
use swarm_control::declare::Set;
use swarm_federation::site::{Applier, Change, Drift, Home, Occasion, Step};
use swarm_fleet::agent::Fault::{self, Permanent, Transient};
use swarm_fleet::render::{Content, Format, Objects, ProjectMount, Values};
use swarm_gate::audit::{AuditEntry, AuditLog, AuditResult, Changes};
use swarm_kube::hook::is_hook;
use swarm_model::forecast::{Forecast, StepKind};
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::mount::{BindSource, Mount, MountSource};
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use crate::daemon::Daemon;
use crate::declarations::apply::{self, Options};
use crate::declarations::manifests::Removal;
use crate::declarations::pasted_trial;
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::state::Api;
use crate::types::{AppliedObject, ApplyAnswer, ObjectChange};

#[derive(Debug)]
pub(super) struct ThroughGate {
    pub(super) daemon: Daemon,
    pub(super) audit: AuditLog,
}

impl Applier for ThroughGate {
    fn perform(&self, change: Change) -> BoxFuture<'_, Result<Drift, Fault>> {
        Box::pin(async move {
            let (caller, request) =
                (change.caller.to_string(), format!("fleet {}", change.home.name));
            let changes = Changes::default();
            let done = changes.during(Box::pin(perform(&self.daemon, change))).await;
            for changed in changes.take() {
                self.audit.record(AuditEntry {
                    time: self.daemon.backend().now(),
                    caller: caller.clone(),
                    request: request.clone(),
                    verb: changed.verb.into(),
                    tenant: changed
                        .namespace
                        .as_ref()
                        .and_then(|it| self.daemon.backend().audited_tenant(it)),
                    namespace: changed.namespace.map(|it| it.to_string()).unwrap_or_default(),
                    object: changed.object,
                    result: if done.is_ok() { AuditResult::Ok } else { AuditResult::Failed },
                    ..AuditEntry::default()
                });
            }
            done
        })
    }
}

fn fault(error: ApiError) -> Fault {
    let is_final = error.status.is_client_error() && error.status != StatusCode::TOO_MANY_REQUESTS;
    // A fleet would undo the local command that this advice names.
    let end = error.message.find(", or first remove it there").unwrap_or(error.message.len());
    if is_final { Permanent(error.message[..end].to_owned()) } else { Transient(error.message) }
}

async fn perform(daemon: &Daemon, change: Change) -> Result<Drift, Fault> {
    let Change { caller, home, step, release, occasion, number, keeps_data, folders } = change;
    let selection = if home.namespace.is_default() {
        Selection::Global
    } else {
        Selection::One(home.namespace.clone())
    };
    let native = daemon.for_caller(caller).selecting(Some(selection));
    let api =
        Api { action: Arc::default(), ..native.api().clone() }.admit(Need::Edits).map_err(fault)?;
    let set = Some(if home.format == Format::Compose { Set::Stack } else { Set::Named }(
        home.name.clone(),
    ));
    let options = Options {
        set,
        prune: true,
        occasion,
        release: Some(number),
        keeps_data,
        ..Options::default()
    };
    let Some((content, values)) = release else {
        return remove(&api, &home, &options, Vec::new()).await;
    };
    let is_hub = values.site == swarm_fleet::LOCAL;
    let split = Vec::from_iter(values.shares.keys().cloned());
    let render = move || render(&content, values, step, &folders);
    let mut objects = api.reading.alone(render).await.map_err(fault)?.map_err(Permanent)?;
    if let Objects::Settings(tree) = &objects {
        let is_dry = matches!(step, Step::Check | Step::Compare);
        let wanted = super::settings::read(tree).map_err(Permanent)?;
        // They have the keys of all sites, so a remote administrator must not choose their target.
        if is_hub && wanted.contains_key("backups") {
            return Err(Permanent(
                "set the hub's own backups with `swarm backup update`".to_owned(),
            ));
        }
        return Box::pin(super::settings::apply(&api, &home.name, wanted, occasion, is_dry))
            .await
            .map_err(fault);
    }
    if let (Occasion::Removal, Objects::Kubernetes(all)) = (occasion, &objects) {
        let hooks = all.iter().filter(|it| is_hook(it)).cloned().collect();
        return remove(&api, &home, &options, hooks).await;
    }
    let planned = declare(&api, Options { is_dry: true, ..options.clone() }, objects.clone())
        .await
        .map_err(fault)?;
    let view = daemon.backend().view();
    if let (Objects::Kubernetes(objects), Some(reviewer)) = (&mut objects, &api.reviewer) {
        reviewer.identify(&view, objects);
    }
    if let Some(local) = local_object(&view, &home, &objects, &planned) {
        return Err(Permanent(format!(
            "the site has its own {local}: remove it there, or use another name"
        )));
    }
    if let (Step::Check | Step::Start, Some(plan)) = (step, &planned.plan) {
        let names: Vec<_> =
            split.iter().flat_map(|it| service_names(&view, &home, &objects, it)).collect();
        check_room(plan, &names)?;
    }
    if matches!(step, Step::Start | Step::Enforce) {
        declare(&api, options, objects).await.map_err(fault)?;
    }
    Ok(drift(&planned, home.format))
}

/// Removes all objects except volumes.
async fn remove(
    api: &Api,
    home: &Home,
    options: &Options,
    hooks: Vec<swarm_kube::Object>,
) -> Result<Drift, Fault> {
    if home.format == Format::Settings {
        let removal =
            super::settings::apply(api, &home.name, Default::default(), options.occasion, false);
        return Box::pin(removal).await.map_err(fault);
    }
    let none = match home.format == Format::Kubernetes {
        true => Objects::Kubernetes(hooks),
        false => Objects::Native(Default::default()),
    };
    let answer = declare(api, options.clone(), none).await.map_err(fault)?;
    let is_ending = answer.objects.iter().any(|it| it.change == ObjectChange::Ending);
    Ok(if is_ending { Drift::Ending } else { Drift::None })
}

/// The folder of the site that an adopted stack had for a folder of the project.
fn adopted(folders: &[Mount], mount: &ProjectMount) -> Option<BindSource> {
    let relative = mount.bind.path.trim_start_matches("../");
    let same = folders.iter().filter_map(|it| match &it.source {
        MountSource::Bind(bind)
            if mount.is_written
                && !relative.is_empty()
                && Path::new(&bind.path).ends_with(relative) =>
        {
            Some((it.target != mount.target, bind))
        }
        _ => None,
    });
    let (_, bind) = same.min_by_key(|(is_elsewhere, bind)| (*is_elsewhere, bind.path.len()))?;
    Some(BindSource { path: bind.path.clone(), create: bind.create, ..mount.bind.clone() })
}

fn render(
    content: &Content,
    values: Values,
    step: Step,
    folders: &[Mount],
) -> Result<Objects, String> {
    let sites = [values];
    if step == Step::Check {
        pasted_trial::check_release(content, &sites)?;
    }
    Ok(content.render_with(&sites[0], &|it| adopted(folders, it))?.objects)
}

async fn declare(api: &Api, options: Options, objects: Objects) -> Result<ApplyAnswer, ApiError> {
    let write = api.own_write();
    match objects {
        Objects::Settings(_) => Err(ApiError::invalid("settings are no objects")),
        Objects::Native(declared) => {
            let request =
                crate::declarations::pasted::as_sent(declared).map_err(ApiError::invalid)?;
            let read = Read::new(api, Some(false)).await?;
            Box::pin(apply::perform(api, options, write, &read, request)).await
        }
        Objects::Kubernetes(objects) => Ok(Box::pin(crate::declarations::hooks::apply(
            api,
            &options,
            write,
            objects,
            Removal::PrunedExceptClaims,
        ))
        .await?
        .0),
    }
}

/// An object from outside of the fleet that the release would take over, change or remove.
fn local_object(
    view: &View,
    home: &Home,
    objects: &Objects,
    planned: &ApplyAnswer,
) -> Option<String> {
    if let Objects::Kubernetes(objects) = objects {
        // The translation itself refuses to replace native objects, and may touch those that depend on these.
        let stored =
            objects.iter().filter(|it| !is_hook(it)).filter_map(|it| view.resources.get(&it.key));
        let mut stored = stored.filter(|it| !swarm_kube::links::is_provided(&it.spec));
        let ResourceKey { kind, name, .. } =
            &stored.find(|it| !home.has_resource(&it.spec))?.spec.key;
        return Some(format!("{kind} {name}"));
    }
    let is_local = |it: &&AppliedObject| {
        let id = it.id.parse::<ObjectId>().unwrap_or_default();
        let service = view.services.get(&ServiceId::from_raw(id.raw()));
        service.is_some_and(|it| !home.has(&it.spec.namespace, &it.spec.owner))
            || view
                .objects
                .get(&id)
                .is_some_and(|it| !home.has(it.spec.namespace(), it.spec.owner()))
            || it.kind == Kind::Resource.to_string()
    };
    planned.objects.iter().find(is_local).map(|it| format!("{} {}", it.kind, it.name))
}

/// The names on the site of the service that the files call `declared`.
fn service_names(view: &View, home: &Home, objects: &Objects, declared: &str) -> Vec<String> {
    match objects {
        Objects::Native(_) if home.format == Format::Compose => {
            vec![format!("{}_{declared}", home.name)]
        }
        Objects::Native(_) | Objects::Settings(_) => vec![declared.to_owned()],
        Objects::Kubernetes(all) => all
            .iter()
            .filter(|it| it.key.name == declared)
            .map(|it| it.native_name(view).to_string())
            .collect(),
    }
}

/// Refuses a plan in which tasks find no node. The hub moves such replicas of `split` services elsewhere.
fn check_room(plan: &Forecast, split: &[String]) -> Result<(), Fault> {
    let mut changed = plan.services.iter().filter(|it| it.named && !split.contains(&it.name));
    let Some(service) = changed.find(|it| plan.finished && (it.waiting > 0 || it.turns_back))
    else {
        return Ok(());
    };
    let wait = plan.steps.iter().find(|it| it.service == service.id && it.kind == StepKind::Wait);
    let reason = wait.map_or(&service.reason, |it| &it.reason);
    Err(Permanent(format!("the site has no room for service {}: {reason}", service.name)))
}

fn drift(planned: &ApplyAnswer, format: Format) -> Drift {
    let is_missing = |it: &&AppliedObject| {
        it.change == ObjectChange::Created && it.kind == Kind::Service.to_string()
    };
    let differs = |it: &&AppliedObject| match it.change {
        // The translation derives this field from the current replicas, which an autoscaler may have changed.
        ObjectChange::Updated if format == Format::Kubernetes => {
            !matches!(&it.differences[..], [only] if only.field == "UpdateConfig.Parallelism")
        }
        ObjectChange::Created | ObjectChange::Updated => true,
        // The network of an earlier release stays until the next change, because its tasks were still stopping.
        ObjectChange::Removed => it.kind != Kind::Network.to_string(),
        ObjectChange::Unchanged | ObjectChange::Ending => false,
    };
    match planned.objects.iter().find(is_missing) {
        Some(service) => Drift::Missing(service.name.clone()),
        None => planned.objects.iter().find(differs).map_or(Drift::None, |it| {
            Drift::Changed(format!("{} {} differs from the release", it.kind, it.name))
        }),
    }
}
