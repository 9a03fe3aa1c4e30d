//! `/v1/namespaces`: tenants, and the level and quota of any namespace.

use std::collections::BTreeSet;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::namespace::Namespace;
use swarm_model::tenant::{Level, NamespaceEdit, NamespaceSpec, TrustRules};
use swarm_model::view::View;
use swarm_state::readers::all_read;

use super::change::{current, missing, parse};
use super::namespace_settings::{completed, consequences};
use super::{namespace_heirs, namespace_removal, sites};
use crate::cluster::migration;
use crate::errors::ApiError;
use crate::images::image_trust;
use crate::serving::consistency::Read;
use crate::serving::request::{JsonWithFields, Params, Write};
use crate::serving::{answer, write_response};
use crate::state::Api;
use crate::types::{NamespaceEntry, Written};

/// The namespaces that the caller sees.
pub(super) fn names(api: &Api, view: &View) -> BTreeSet<Namespace> {
    let mut all: BTreeSet<Namespace> =
        view.namespaces.all().keys().cloned().chain([Namespace::default()]).collect();
    all.extend(view.services.values().map(|it| it.spec.namespace.clone()));
    all.extend(view.objects.values().map(|it| it.spec.namespace().clone()));
    all.extend(view.resources.all().keys().map(|it| it.home()));
    all.extend(
        view.resources.of_kind("Namespace", None).filter_map(|it| it.spec.key.name.parse().ok()),
    );
    all.extend(api.backend.access().grants().values().filter_map(|it| it.namespace.clone()));
    all.retain(|it| api.backend.sees(it));
    all
}

fn entry(api: &Api, view: &View, name: Namespace) -> NamespaceEntry {
    let record = view.namespaces.get(&name);
    NamespaceEntry {
        version: record.map(|it| it.version),
        tenant: record.and_then(|it| it.tenant),
        used: api.backend.quota_used(&name),
        spec: record.map_or_else(
            || NamespaceSpec { name, ..NamespaceSpec::default() },
            |it| it.spec.clone(),
        ),
        ..NamespaceEntry::default()
    }
}

/// Replaces the trust rules of the namespace `default`.
pub(crate) async fn set_default_trust(api: &Api, trust: TrustRules) -> Result<(), ApiError> {
    let NamespaceEntry { spec, version, .. } = find(api, "default")?;
    let edit = NamespaceEdit::Update(
        completed(&spec, NamespaceSpec { trust, ..spec.clone() }, false)?,
        version.filter(|it| it.0 != 0),
    );
    commit(api, &api.own_write(), edit).await.map(drop)
}

fn find(api: &Api, reference: &str) -> Result<NamespaceEntry, ApiError> {
    let (name, view) = (parse(reference)?, migration::preview(api.backend.widest_view()));
    let exists = view.namespaces.get(&name).is_some() && api.backend.sees(&name)
        || names(api, &view).contains(&name);
    exists.then(|| entry(api, &view, name)).ok_or_else(|| missing(format!("namespace {reference}")))
}

/// A grant in a mistyped namespace would make a tenant's user root. Without tenants, a grant may name a new one.
pub(super) fn check_exists(api: &Api, name: &Namespace) -> Result<(), ApiError> {
    if api.backend.widest_view().namespaces.iter().all(|it| it.tenant.is_none())
        || !api.backend.sees(name)
        || find(api, name.as_str()).is_ok()
    {
        return Ok(());
    }
    Err(ApiError::no_route(format!(
        "namespace {name} not found: see `swarm namespace ls`, or create it first"
    )))
}

/// Lists namespaces.
#[cfg_attr(test, utoipa::path(get, path = "/v1/namespaces", tag = "access",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "those that the caller may see", body = [NamespaceEntry]))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let view = migration::preview(api.backend.widest_view());
    Ok(read.answer(
        &names(&api, &view).into_iter().map(|it| entry(&api, &view, it)).collect::<Vec<_>>(),
    ))
}

/// Shows a namespace, with the services that violate its policy.
#[cfg_attr(test, utoipa::path(get, path = "/v1/namespaces/{ref}", tag = "access",
    params(("ref" = String, Path, description = "the name, or `-` for that of the request"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the namespace", body = NamespaceEntry))))]
pub(crate) async fn inspect(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let own = api.backend.selection().namespace().filter(|_| reference == "-");
    let found = read.found(find(&api, own.as_ref().map_or(&reference, Namespace::as_str)))?;
    let name = &found.spec.name;
    let storage =
        api.backend.storage_used(vec![name.clone()]).await.remove(name).unwrap_or_default();
    Ok(read.answer(&NamespaceEntry { violations: api.backend.violations(name), storage, ..found }))
}

/// Creates a tenant. Its level is `baseline` unless the spec has the field `Level`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/namespaces", tag = "access", request_body = NamespaceSpec,
    responses((status = 201, description = "stored", body = Written))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    JsonWithFields(mut spec, fields): JsonWithFields<NamespaceSpec>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    fields.keep_if_omitted("Level", &mut spec.level, &Level::Baseline);
    if spec.name.as_str().contains('.') {
        return Err(ApiError::invalid(
            "the name of a tenant is a part of DNS names, and cannot have a dot",
        ));
    }
    sites::settle(&api, &NamespaceEntry::default(), &mut spec, None)?;
    let name = spec.name.clone();
    let edit = NamespaceEdit::Create(completed(&NamespaceSpec::default(), spec, true)?);
    let mut written = commit(&api, &write, edit).await?;
    written.warnings.extend(namespace_heirs::inherited(&api.backend, &name));
    Ok(answer::json(StatusCode::CREATED, &written))
}

/// Replaces the settings of a namespace. No task restarts.
///
/// An omitted `Level`, `Trust` or `Sites` stays as it is; `Sites` may be `none`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/namespaces/{ref}/update", tag = "access",
    request_body = NamespaceSpec,
    params(("ref" = String, Path, description = "the name"),
        ("hub" = Option<bool>, Query, description = "whether a tenant of a site belongs to its hub"),
        ("version" = Option<u64>, Query, description = "the version that the settings must have; 0 for none")),
    responses((status = 200, description = "stored", body = Written))))]
pub(crate) async fn update(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
    JsonWithFields(mut spec, fields): JsonWithFields<NamespaceSpec>,
) -> Result<Response, ApiError> {
    let version = params.allow(&["version", "hub"])?.version()?;
    current(&api).await;
    let old = find(&api, &reference)?;
    fields.keep_if_omitted("Level", &mut spec.level, &old.spec.level);
    fields.keep_if_omitted("Trust", &mut spec.trust, &old.spec.trust);
    if !spec.name.is_default() && spec.name != old.spec.name {
        return Err(ApiError::invalid("Name: a namespace cannot be renamed"));
    }
    spec.name = old.spec.name.clone();
    spec.sites = spec.sites.or_else(|| old.spec.sites.clone());
    sites::settle(&api, &old, &mut spec, params.switch("hub")?)?;
    let edit = NamespaceEdit::Update(
        completed(&old.spec, spec, old.tenant.is_some())?,
        version.or(old.version).filter(|it| it.0 != 0),
    );
    let mut written = commit(&api, &write, edit).await?;
    written.warnings.extend(Box::pin(image_trust::consequences(&api.backend, &old.spec)).await);
    Ok(answer::json(StatusCode::OK, &written))
}

/// Removes a namespace with its accounts, roles, grants and images.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/namespaces/{ref}", tag = "access",
    params(("ref" = String, Path, description = "the name"),
        ("force" = Option<bool>, Query, description = "also remove its services, volumes and other objects")),
    responses((status = 200, description = "removed", body = Written),
        (status = 202, description = "a step is done, as the warnings say: repeat the request",
        body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    let is_forced = params.allow(&["force"])?.switch("force")?.unwrap_or(false);
    migrate(&api).await?;
    let name = find(&api, &reference)?.spec.name;
    let edit = NamespaceEdit::Remove(name.clone());
    api.backend.judge(&op(edit.clone()))?;
    sites::check_no_fleets(&api, &name)?;
    let whole = api.admit_translation()?;
    let mut warnings = Vec::new();
    if !name.is_default() {
        warnings.extend(namespace_removal::clear(&whole, &write, &name, is_forced).await?);
        if warnings.is_empty() {
            // Clients repeat the request after any warning, so the last step must have none.
            warnings = namespace_heirs::detach(&api, &write, &name).await?;
            let rest = format!("namespace {name} is empty now: repeat the removal");
            warnings.extend((!warnings.is_empty()).then_some(rest));
        }
    }
    if warnings.is_empty() {
        return Ok(answer::json(StatusCode::OK, &commit(&api, &write, edit).await?));
    }
    let revision = api.backend.view().revision;
    let written = Written { id: name.to_string(), version: revision.into(), revision, warnings };
    Ok(answer::json(StatusCode::ACCEPTED, &written))
}

fn op(edit: NamespaceEdit) -> Op {
    Op::EditAll { edits: vec![Edit::Namespace(Box::new(edit))] }
}

/// Until the migration, the Kubernetes objects of all namespaces are in `default`.
async fn migrate(api: &Api) -> Result<(), ApiError> {
    current(api).await;
    let view = api.backend.view();
    if !all_read(&view, api.backend.node_id(), &op(NamespaceEdit::Remove(Namespace::default()))) {
        return Err(ApiError::conflict(
            "this needs version 0.9.0 on all nodes: see `swarm node ls`, and upgrade them",
        ));
    }
    migration::perform(api).await.map(drop)
}

async fn commit(api: &Api, write: &Write, edit: NamespaceEdit) -> Result<Written, ApiError> {
    migrate(api).await?;
    let name = edit.name().clone();
    // The default objects of Kubernetes do not make a namespace inhabited.
    let (view, inside) =
        (api.backend.admit_translation()?.view(), swarm_kube::links::inside(name.as_str()));
    let provided = view.resources.linked(&inside).map(|it| &it.spec).filter(|it| {
        swarm_kube::links::is_provided(it) && !matches!(edit, NamespaceEdit::Update(..))
    });
    let mut edits = Vec::from_iter(provided.map(|it| Edit::RemoveResource { key: it.key.clone() }));
    edits.push(Edit::Namespace(Box::new(edit)));
    let applied = api.propose(write, Op::EditAll { edits }).await?;
    let (view, mut written) =
        (api.view_at(applied.revision).await, write_response::of(&applied, &name));
    let Some(record) = view.namespaces.get(&name) else { return Ok(written) };
    let warnings = &mut written.warnings;
    if record.tenant.is_some() && !record.is_sandboxed() {
        warnings.push(format!(
            "the namespace {name} is privileged: its editors can become root on all nodes"
        ));
    }
    let fence = view.namespaces.fence(&name);
    if let Some(Some(why)) = view.nodes.values().map(|it| fence.check(it).err()).min() {
        warnings.push(format!("no node can run the containers of the namespace {name}: {why}"));
    }
    warnings.extend(record.spec.sites.as_ref().and_then(|it| sites::unmatched(api, it, None)));
    warnings.extend(sites::unchecking(api, &record.spec));
    warnings.extend(consequences(&api.backend, record));
    Ok(written)
}
