//! Applies the releases of a site like `swarm apply --prune`, as the hub's account. The site's policy and quota
//! therefore hold.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::StatusCode;
use swarm_access::{Need, Selection};
use swarm_control::declare::Set;
use swarm_federation::site::{Applier, Change, Drift, Home, Step};
use swarm_fleet::agent::Fault::{self, Permanent, Transient};
use swarm_fleet::render::{Content, Format, Objects, Values};
use swarm_gate::Pass;
use swarm_gate::audit::{AuditEntry, AuditLog, AuditResult, Changes};
use swarm_model::forecast::{Forecast, StepKind};
use swarm_model::id::{ObjectId, RequestId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use crate::declarations::apply::{self, Options};
use crate::declarations::manifests::{self, Removal};
use crate::declarations::pasted_trial;
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Write;
use crate::state::Api;
use crate::types::{AppliedObject, ApplyAnswer, ObjectChange};

#[derive(Debug)]
pub(super) struct ThroughGate {
    pub(super) api: Api,
    pub(super) audit: AuditLog,
}

impl Applier for ThroughGate {
    fn perform(&self, change: Change) -> BoxFuture<'_, Result<Drift, Fault>> {
        Box::pin(async move {
            let (caller, request) =
                (change.caller.to_string(), format!("fleet {}", change.home.name));
            let changes = Changes::default();
            let done = changes.during(Box::pin(perform(&self.api, change))).await;
            for changed in changes.take() {
                self.audit.record(AuditEntry {
                    time: self.api.backend.now(),
                    caller: caller.clone(),
                    request: request.clone(),
                    verb: changed.verb.into(),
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

async fn perform(daemon: &Api, change: Change) -> Result<Drift, Fault> {
    let Change { caller, home, step, release } = change;
    let selection = if home.namespace.is_default() {
        Selection::Global
    } else {
        Selection::One(home.namespace.clone())
    };
    let pass = Pass::new(daemon.backend.gate().clone(), caller, Some(selection));
    let api =
        Api { action: Arc::default(), ..daemon.with(pass) }.admit(Need::Edits).map_err(fault)?;
    let Some((content, values)) = release else {
        let none = match home.format == Format::Kubernetes {
            true => Objects::Kubernetes(Vec::new()),
            false => Objects::Native(Default::default()),
        };
        let answer = declare(&api, &home, none, false).await.map_err(fault)?;
        let is_ending = answer.objects.iter().any(|it| it.change == ObjectChange::Ending);
        return Ok(if is_ending { Drift::Ending } else { Drift::None });
    };
    let split = Vec::from_iter(values.shares.keys().cloned());
    let mut objects = api
        .reading
        .alone(move || render(&content, values, step))
        .await
        .map_err(fault)?
        .map_err(Permanent)?;
    let planned = declare(&api, &home, objects.clone(), true).await.map_err(fault)?;
    let view = daemon.backend.view();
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
        declare(&api, &home, objects, false).await.map_err(fault)?;
    }
    Ok(drift(&planned, home.format))
}

fn render(content: &Content, values: Values, step: Step) -> Result<Objects, String> {
    let sites = [values];
    if step == Step::Check {
        pasted_trial::check_release(content, &sites)?;
    }
    Ok(content.render(&sites[0])?.objects)
}

async fn declare(
    api: &Api,
    home: &Home,
    objects: Objects,
    is_dry: bool,
) -> Result<ApplyAnswer, ApiError> {
    let set = if home.format == Format::Compose { Set::Stack } else { Set::Named };
    let options = Options { set: Some(set(home.name.clone())), prune: true, pull: false, is_dry };
    let write = Write {
        caller: api.backend.actor(),
        request: RequestId::from_raw(api.backend.draw_id()),
        deadline: api.write_deadline(),
        if_revision: None,
    };
    match objects {
        Objects::Native(declared) => {
            let request =
                crate::declarations::pasted::as_sent(declared).map_err(ApiError::invalid)?;
            let read = Read::new(api, Some(false)).await?;
            Box::pin(apply::perform(api, options, write, &read, request)).await
        }
        Objects::Kubernetes(objects) => Ok(Box::pin(manifests::translate(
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
        let stored = objects.iter().filter_map(|it| view.resources.get(&it.key));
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
        Objects::Native(_) => vec![declared.to_owned()],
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
