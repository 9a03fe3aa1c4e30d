//! Translates Kubernetes objects, and stores them with their translation in one command. The
//! Kubernetes API stores its changes through [`commit`] too.

use std::collections::BTreeSet;

use http::StatusCode;
use swarm_access::resources::{CREATE, DELETE, PATCH, UPDATE};
use swarm_access::{Action, Denial, Lens, Rights, Selection};
use swarm_control::declare::Set;
use swarm_kube::{Changes, Finding, Request, hook};
use swarm_model::command::Op;
use swarm_model::edit::{Edit, Query};
use swarm_model::id::{RequestId, ServiceId};
use swarm_model::meta::Revision;
use swarm_model::namespace::Namespace;
use swarm_model::outcome::Rejection;
use swarm_model::place::Place;
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::view::View;

use super::applied::Records;
use super::apply::{self, Options};
use super::manifest_review::Reviewed;
use super::sets;
use crate::cluster::migration;
use crate::errors::{ApiError, OUTDATED};
use crate::serving::consistency::Read;
use crate::serving::request::Write;
use crate::state::Api;
use crate::types::{ApplyAnswer, ApplyRequest};

/// How often a request is translated again because what it read has changed.
const TRIES: usize = 8;

/// Which objects a request removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    Named,
    Pruned,
    PrunedExceptClaims,
}

/// Applies or plans objects. Also returns the state that was compared with them.
pub(crate) async fn translate(
    api: &Api,
    options: &Options,
    mut write: Write,
    objects: Vec<swarm_kube::Object>,
    removal: Removal,
) -> Result<(ApplyAnswer, Read), ApiError> {
    let set = if let Some(Set::Named(name)) = &options.set { Some(name.clone()) } else { None };
    let (delete, prune) = (removal == Removal::Named, options.prune);
    let home = api.backend.selection().namespace().unwrap_or_default();
    let (own, api) = (&api.backend, api.admit_translation()?);
    let (mut tries, mut spent) = (1..TRIES, Vec::new());
    loop {
        let mut read = Read::new(&api, None).await?;
        read.view = migration::preview(read.view);
        let (objects, set) = (objects.clone(), set.clone());
        let mut request = Request { objects, delete, set, prune, ..Request::default() };
        api.reviewer.iter().for_each(|it| it.identify(&read.view, &mut request.objects));
        let pruned = options.set.as_ref().filter(|_| options.prune);
        request.members = sets::resources(own, &read.view, pruned);
        if removal == Removal::PrunedExceptClaims {
            request.members.retain(|it| !hook::holds_data(&it.kind));
        }
        let stays = |key: &ResourceKey| {
            read.view
                .resources
                .get(key)
                .is_some_and(|it| hook::was_hook(&it.spec) || hook::is_kept(&it.spec))
        };
        let kept = Vec::from_iter(request.members.extract_if(.., |key| {
            stays(key) && !spent.contains(key) && request.objects.iter().all(|it| it.key != *key)
        }));
        request.prune |= !spent.is_empty();
        request.members.extend(spent.iter().cloned());
        authorize(own.rights(), &request, &read.view)?;
        let mut reviewed = review(&api, &read.view, &mut request, options.is_dry).await?;
        let mut changes = match swarm_kube::translate(&request, &read.view) {
            Err(mistakes) if spent.is_empty() && (prune || delete && request.set.is_none()) => {
                spent = hooks_in_the_way(&read.view, &request, &mistakes);
                if spent.is_empty() {
                    return Err(refused(&mistakes));
                }
                continue;
            }
            changes => changes.map_err(|it| refused(&it))?,
        };
        check_selection(own.selection(), &read.view, &changes)?;
        sets::mark(&read.view, &home, &mut changes.resources);
        if let Some(set) = pruned {
            changes.removed.extend(sets::natives(own, &read.view, set)?);
        }
        kept.iter().for_each(|key| spare(&read.view, key, &mut changes));
        reviewed.held.into_iter().for_each(|it| hold(&read.view, it, &mut changes));
        reviewed.warnings.extend(changes.warnings.iter().map(ToString::to_string));
        reviewed.warnings.extend(sets::unreadable(own, pruned));
        match Box::pin(commit(&api, write.clone(), read.clone(), changes, options)).await {
            Ok(mut done) => {
                done.warnings.splice(..0, reviewed.warnings);
                hide_unreadable(own.rights(), &read.view, &mut done);
                return Ok((done, read));
            }
            // The cluster remembers the answer to a request id.
            Err(error) if error.code == OUTDATED && tries.next().is_some() => {
                write.request = RequestId::from_raw(api.backend.draw_id())
            }
            Err(error) => return Err(error),
        }
    }
}

/// The Jobs and Pods of earlier hooks that refer to what a request removes. They have to go with it.
fn hooks_in_the_way(view: &View, request: &Request, mistakes: &[Finding]) -> Vec<ResourceKey> {
    let keys = request.objects.iter().map(|it| &it.key).chain(&request.members);
    let namespaces = BTreeSet::from_iter(keys.map(|it| it.namespace.as_str()));
    let stored =
        mistakes.iter().filter(|it| it.file.is_empty()).filter_map(|it| it.object.split_once('/'));
    let runs = BTreeSet::from_iter(stored.filter(|(kind, _)| matches!(*kind, "Job" | "Pod")));
    let keys = runs.into_iter().flat_map(|(kind, name)| {
        namespaces.iter().map(move |it| {
            ResourceKey::new(kind, it, name.strip_suffix(&format!(".{it}")).unwrap_or(name))
        })
    });
    keys.filter(|key| view.resources.get(key).is_some_and(|it| hook::was_hook(&it.spec))).collect()
}

/// See [`crate::Reviewer::review`].
async fn review(
    api: &Api,
    view: &View,
    request: &mut Request,
    is_dry: bool,
) -> Result<Reviewed, ApiError> {
    let Some(reviewer) = &api.reviewer else { return Ok(Reviewed::default()) };
    let reviewed = reviewer.clone().review(api.backend.clone(), view, request, is_dry).await;
    reviewed.map_err(|(status, message)| match status {
        StatusCode::FORBIDDEN => ApiError::forbidden(message),
        StatusCode::TOO_MANY_REQUESTS => ApiError::too_many(message),
        _ if status.is_server_error() => ApiError::unavailable(message),
        _ => ApiError::invalid(message),
    })
}

/// Admits the removal of the resources that a native declaration prunes.
pub(crate) async fn check_removal(
    api: &Api,
    keys: &[ResourceKey],
    is_dry: bool,
) -> Result<(), ApiError> {
    if keys.is_empty() {
        return Ok(());
    }
    let api = &api.admit_translation()?;
    let view = api.backend.view();
    let mut request = Request { members: keys.to_vec(), prune: true, ..Request::default() };
    authorize(api.backend.rights(), &request, &view)?;
    match review(api, &view, &mut request, is_dry).await?.held.first() {
        Some(it) => Err(ApiError::conflict(format!("{} has finalizers: delete it first", it.key))),
        None => Ok(()),
    }
}

/// Keeps what was made from a record.
fn spare(view: &View, key: &ResourceKey, changes: &mut Changes) {
    let services = view.services_owned_by(Some(key)).map(|it| it.id.raw());
    for id in services.chain(view.objects_owned_by(key).map(|it| it.id.raw())) {
        changes.removed.remove(&id);
    }
}

/// Stores a record that is marked for deletion, and keeps what was made from it.
fn hold(view: &View, record: ResourceSpec, changes: &mut Changes) {
    spare(view, &record.key, changes);
    changes.require(view, Query::Resource(record.key.clone()));
    changes.resources.push(record);
}

/// Checks the right to each object that `request` names or prunes.
fn authorize(rights: &Rights, request: &Request, view: &View) -> Result<(), Denial> {
    for key in request.objects.iter().map(|it| &it.key) {
        let may = |verb| rights.check(&Action::on_key(verb, key));
        if request.delete {
            may(DELETE)?;
        } else if may(PATCH).is_err() && may(UPDATE).is_err() {
            // In this order, only a caller who may create the object learns that it exists.
            may(CREATE)?;
            view.resources.get(key).map_or(Ok(()), |_| may(UPDATE))?;
        }
    }
    let mut pruned =
        request.members.iter().filter(|key| request.objects.iter().all(|it| it.key != **key));
    pruned.try_for_each(|key| rights.check(&Action::on_key(DELETE, key)))
}

/// A request without a namespace could not follow the rollout of a tenant's services.
fn check_selection(selection: &Selection, view: &View, changes: &Changes) -> Result<(), ApiError> {
    let is_hidden = |it: &&Namespace| {
        view.is_tenant(it) && selection.namespace().is_some_and(|own| own != **it)
    };
    match changes.services.iter().map(|it| &it.namespace).find(is_hidden) {
        Some(tenant) => {
            Err(ApiError::invalid(format!("the namespace {tenant} is a tenant: use -n {tenant}")))
        }
        None => Ok(()),
    }
}

pub(super) fn refused(mistakes: &[Finding]) -> ApiError {
    let lines: Vec<String> = mistakes.iter().map(ToString::to_string).collect();
    ApiError::invalid(lines.join("\n"))
}

/// Stores `changes`, which were computed from `read`. `options.prune` has no effect.
pub(crate) async fn commit(
    api: &Api,
    mut write: Write,
    mut read: Read,
    mut changes: Changes,
    options: &Options,
) -> Result<ApplyAnswer, ApiError> {
    sets::mark(&read.view, &Default::default(), &mut changes.resources);
    let (now, is_guarded) = (api.backend.view(), write.if_revision.is_some());
    if !now.is_migrated && !options.is_dry {
        if migration::is_possible(api, &now) {
            read.view = migration::perform(api).await?;
        } else {
            changes = swarm_kube::former::lower(&now, changes).map_err(ApiError::conflict)?;
            write.if_revision = write.if_revision.or(Some(read.view.revision));
            read.view = now;
        }
    }
    let request = ApplyRequest::new(changes.objects, changes.services);
    let mut complete = apply::complete(api, &read.view, request, options.pull).await?;
    (complete.declared.set, complete.declared.removed_ids) = (options.set.clone(), changes.removed);
    let stored = changes.resources.into_iter().map(|it| (api.backend.draw_resource_id(), it));
    complete.records = Records {
        stored: stored.collect(),
        removed: changes.removed_resources,
        access: Vec::new(),
        settings: Vec::new(),
        premises: changes.premises.into_iter().collect(),
    };
    match apply::finish(api, write, &read, complete, options).await {
        Err(error) if error.code == "revision_conflict" && !is_guarded => {
            Err(Rejection::Outdated.into())
        }
        answer => answer,
    }
}

/// Proposes edits of resources that need no translation.
pub(crate) async fn store(api: &Api, edits: Vec<Edit>, is_dry: bool) -> Result<Revision, ApiError> {
    let (op, view) = (Op::EditAll { edits }, api.backend.view());
    if is_dry {
        api.backend.judge(&op)?;
        return crate::admission::check(&api.backend, &op).await.map(|()| view.revision);
    }
    if !view.is_migrated {
        Box::pin(migration::perform(api)).await?;
    }
    let write = api.own_write();
    let revision = api.propose(&write, op).await?.revision;
    api.view_at(revision).await;
    Ok(revision)
}

/// Removes the workloads that follow from a change, if the caller may not read them.
fn hide_unreadable(rights: &Rights, view: &View, answer: &mut ApplyAnswer) {
    let readable = Lens::readable(rights, Selection::All);
    answer.objects.retain_mut(|object| {
        let service = object.id.parse::<ServiceId>().ok().and_then(|id| view.services.get(&id));
        if service.is_some_and(|it| readable.hides_values(&Place::of_service(&it.spec))) {
            object.differences.clear();
        }
        service.is_none_or(|it| readable.shows(&Place::of_service(&it.spec)))
    });
}
