//! `/v1/grants`: who has which role, and where.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_access::resources::{CREATE, EXEC, LIST, SERVICES, TASKS, UPDATE};
use swarm_access::{Action, Rights, roles};
use swarm_model::access::{
    Access, AccessEdit, Account, AccountName, Grant, GrantSites, Grantee, RoleName,
};
use swarm_model::id::{AccountId, GrantId};
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_model::tenant::NamespaceRecord;
use swarm_model::view::View;

use super::change::{by_prefix, commit, current, grantee, missing, parse, respond};
use crate::cluster::migration;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::state::Api;
use crate::types::{GrantEntry, GrantRequest};

#[cfg(test)]
use crate::types::Written;

const OFFLINE_MS_MAX: u64 = 366 * 24 * 3_600_000;

pub(super) fn entry(access: &Access, grant: &Grant) -> GrantEntry {
    let kind = if grant.namespace.is_some() { "RoleBinding" } else { "ClusterRoleBinding" };
    GrantEntry {
        id: grant.id,
        subject: access.subject(grant.to.clone()),
        role: grant.role.name.clone(),
        namespace: grant.namespace.clone(),
        source: grant.binding.as_ref().map(|name| format!("{kind}/{name}")),
        sites: grant.sites.as_ref().map(|it| it.selector.clone()),
        offline_until: grant.sites.as_ref().and_then(|it| it.offline_until),
    }
}

fn visible<'a>(access: &'a Access, rights: &Rights) -> impl Iterator<Item = &'a Grant> {
    access.grants().values().filter(|it| {
        rights.grantees().any(|own| own == it.to)
            || rights.allows(&Action::on_grants(LIST, it.namespace.as_ref()))
    })
}

/// The action in the parameters `verb`, `resource` and `name`.
pub(super) fn asked(params: &Params, namespace: Option<Namespace>) -> Result<Action, ApiError> {
    let resource = params
        .text("resource")
        .ok_or_else(|| ApiError::invalid("the parameter resource is missing"))?;
    let action =
        Action::of_words(params.text("verb"), resource, namespace).map_err(ApiError::invalid)?;
    Ok(Action { name: params.text("name").map(str::to_owned), ..action })
}

fn gives(access: &Access, grant: &Grant, action: &Action) -> bool {
    roles::rules(access, &grant.role).is_some_and(|all| all.iter().any(|it| action.matches(it)))
}

/// Lists grants. The parameters `verb`, `resource` and `namespace` select those that allow an action.
#[cfg_attr(test, utoipa::path(get, path = "/v1/grants", tag = "access",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "those that the caller may see", body = [GrantEntry]))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["verb", "resource", "namespace", "stale"])?;
    let namespace: Option<Namespace> = params.text("namespace").map(parse).transpose()?;
    let is_asked = params.text("resource").or(params.text("verb")).is_some();
    let action = is_asked.then(|| asked(&params, Some(Namespace::default()))).transpose()?;
    let access = api.backend.access();
    let wanted = visible(&access, api.backend.rights()).filter(|grant| {
        let applies = |it: &Action| {
            if it.is_on_images() {
                let there = Action { namespace: grant.namespace.clone(), ..it.clone() };
                return api.backend.rights().reaches_images(grant.namespace.as_ref(), &there);
            }
            grant.namespace.is_none() || it.namespace.is_some() || it.is_shared()
        };
        (namespace.is_none() || grant.namespace.is_none() || grant.namespace == namespace)
            && action.as_ref().is_none_or(|it| applies(it) && gives(&access, grant, it))
    });
    let mut entries: Vec<_> = wanted.map(|it| entry(&access, it)).collect();
    entries.order_by(|a, b| {
        (&a.subject, &a.namespace, &a.role).cmp(&(&b.subject, &b.namespace, &b.role))
    });
    Ok(read.answer(&entries))
}

/// Gives a role to a subject. A role of the namespace wins over a stored role of the cluster with the same name.
#[cfg_attr(test, utoipa::path(post, path = "/v1/grants", tag = "access", request_body = GrantRequest,
    responses((status = 201, description = "stored", body = Written))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<GrantRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let GrantRequest { subject, role: name, namespace, sites, offline_ms } = request;
    api.backend.rights().check(&Action::on_grants(CREATE, namespace.as_ref()))?;
    let access = current(&api).await;
    namespace.iter().try_for_each(|it| super::namespaces::check_exists(&api, it))?;
    // The entries of all tenants share one message to each site.
    if offline_ms.is_some()
        && !(api.backend.rights().is_admin() && roles::built_in(&name).is_some())
    {
        return Err(ApiError::forbidden(
            "only administrators give offline grants, and only of built-in roles",
        ));
    }
    let sites = on_sites(&api, &subject, sites, offline_ms)?;
    let own = namespace.clone().filter(|_| roles::built_in(&name).is_none());
    let candidates = [own, None].map(|namespace| RoleName { namespace, name: name.clone() });
    let role = candidates.into_iter().find(|it| roles::rules(&access, it).is_some());
    let role = role.ok_or_else(|| missing(format!("role {name}")))?;
    // The account of a service needs no credential, so its first grant creates it.
    let new = subject
        .parse::<AccountName>()
        .ok()
        .filter(|it| it.namespace.is_some() && access.account_named(it).is_none());
    new.iter()
        .flat_map(|it| &it.namespace)
        .try_for_each(|it| super::namespaces::check_exists(&api, it))?;
    let new = new.map(|name| Account {
        id: AccountId::from_raw(api.backend.draw_id()),
        name,
        created_at: api.backend.now(),
    });
    let to = new
        .as_ref()
        .map_or_else(|| grantee(&access, &subject), |it| Ok(Grantee::Account(it.id)))?;
    let grant = Grant {
        id: GrantId::from_raw(api.backend.draw_id()),
        to,
        role,
        namespace,
        binding: None,
        sites,
    };
    // Until the migration, the Kubernetes objects of all namespaces are in `default`.
    let view = api.backend.widest_view();
    if !view.object_owners.is_empty() && migration::is_possible(&api, &view) {
        migration::perform(&api).await?;
    }
    let edits =
        new.map(AccessEdit::AddAccount).into_iter().chain(access.granting(grant.clone())).collect();
    let mut written = commit(&api, &write, grant.id, edits).await?;
    // A retry has drawn another id than the request that took effect.
    let is_same = |it: &&Grant| **it == Grant { id: it.id, ..grant.clone() };
    written.id = api
        .backend
        .access()
        .grants_of(grant.to.clone())
        .find(is_same)
        .map_or(grant.id, |it| it.id)
        .to_string();
    if let Some(sites) = &grant.sites {
        written.warnings.extend(super::sites::unmatched(
            &api,
            &sites.selector,
            grant.namespace.as_ref(),
        ));
    }
    written.warnings.extend(warnings(&view, &access, &grant, &subject));
    Ok(answer::json(StatusCode::CREATED, &written))
}

fn on_sites(
    api: &Api,
    subject: &str,
    selector: Option<String>,
    offline_ms: Option<u64>,
) -> Result<Option<GrantSites>, ApiError> {
    if offline_ms.is_some_and(|it| {
        !(1..=OFFLINE_MS_MAX).contains(&it) || selector.is_none() || !subject.starts_with("user:")
    }) {
        return Err(ApiError::invalid(
            "an offline grant selects sites, is for a user, and lasts up to 366 days",
        ));
    }
    let offline_until = offline_ms.map(|it| api.backend.now().after(Duration::from_millis(it)));
    let selector = selector.map(|it| super::sites::selector(api, &it)).transpose()?;
    Ok(selector.map(|it| GrantSites { selector: it.to_string(), offline_until }))
}

/// Says where a grant reaches further than its author may expect.
fn warnings(view: &View, access: &Access, grant: &Grant, subject: &str) -> Vec<String> {
    let (name, mut warnings) = (&grant.role.name, Vec::new());
    let runs_code = [(CREATE, SERVICES), (UPDATE, SERVICES), (CREATE, TASKS), (CREATE, EXEC)];
    let is_sandboxed = grant
        .namespace
        .as_ref()
        .and_then(|it| view.namespaces.get(it))
        .is_some_and(NamespaceRecord::is_sandboxed);
    if !is_sandboxed
        && runs_code
            .into_iter()
            .any(|(verb, it)| gives(access, grant, &Action::new(verb, it, None)))
    {
        let place = match &grant.namespace {
            Some(it) if view.namespaces.tenant(it).is_some() => {
                format!("the namespace {it} is privileged")
            }
            Some(it) => {
                format!("the namespace {it} is not isolated (see `swarm namespace create`)")
            }
            None => "the grant includes privileged namespaces".to_owned(),
        };
        let nodes =
            if grant.sites.is_some() { "the sites with --rights admin" } else { "all nodes" };
        warnings
            .push(format!("{place}: with the role {name}, {subject} can become root on {nodes}"));
    }
    let home = subject.parse::<AccountName>().ok().and_then(|it| it.namespace);
    if let Some(home) = home.filter(|it| grant.namespace.is_none() && view.is_tenant(it)) {
        warnings.push(format!(
            "this gives the tenant {home} rights in all namespaces: -n limits a grant"
        ));
    }
    warnings
}

/// Removes a grant.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/grants/{ref}", tag = "access",
    params(("ref" = String, Path, description = "id, or unique prefix of the id")),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let access = current(&api).await;
    let id =
        by_prefix("grant", &reference, visible(&access, api.backend.rights()).map(|it| it.id))?;
    respond(&api, &write, id, AccessEdit::RemoveGrant(id)).await
}
