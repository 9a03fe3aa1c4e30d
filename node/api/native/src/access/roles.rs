//! `/v1/roles`: named lists of rules.

use axum::extract::{Path, State};
use axum::response::Response;
use swarm_access::resources::{DELETE, LIST, READS, WRITES};
use swarm_access::{Action, roles};
use swarm_model::access::{AccessEdit, RoleName, Rule};
use swarm_model::name::Name;

use super::change::{current, missing, parse, respond};
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::state::Api;
#[cfg(test)]
use crate::types::Written;
use crate::types::{RoleEntry, RoleRequest};

/// Lists roles, the built-in ones first.
#[cfg_attr(test, utoipa::path(get, path = "/v1/roles", tag = "access",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "those that the caller may see", body = [RoleEntry]))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let entry = |name: &str, namespace, rules: &[Rule], built_in| RoleEntry {
        name: name.to_owned(),
        namespace,
        rules: rules.to_vec(),
        built_in,
    };
    let mut entries: Vec<_> =
        roles::all().iter().map(|(name, rules)| entry(name, None, rules, true)).collect();
    for (role, rules) in api.backend.access().roles() {
        if api.backend.rights().allows(&Action::on_roles(LIST, role.namespace.as_ref())) {
            entries.push(entry(&role.name, role.namespace.clone(), rules, false));
        }
    }
    Ok(read.answer(&entries))
}

fn refuse_built_in(name: &str) -> Result<(), ApiError> {
    match roles::built_in(name) {
        Some(_) => {
            Err(ApiError::conflict(format!("the role {name} is built in, and cannot change")))
        }
        None => Ok(()),
    }
}

/// Creates or replaces a role.
#[cfg_attr(test, utoipa::path(post, path = "/v1/roles", tag = "access", request_body = RoleRequest,
    responses((status = 200, description = "stored", body = Written))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<RoleRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let RoleRequest { name, namespace, rules } = request;
    refuse_built_in(parse::<Name>(&name)?.as_str())?;
    if rules.iter().any(|it| it.verbs.is_empty() || it.groups.is_empty() || it.resources.is_empty())
    {
        return Err(ApiError::invalid("each rule needs Verbs, Groups and Resources"));
    }
    let known = [&READS[..], &WRITES, &["*"]].concat();
    if let Some(verb) =
        rules.iter().flat_map(|it| &it.verbs).find(|it| !known.contains(&it.as_str()))
    {
        return Err(ApiError::invalid(format!("{verb:?} is not a verb: use {}", known.join(", "))));
    }
    respond(&api, &write, name.clone(), AccessEdit::PutRole(RoleName { namespace, name }, rules))
        .await
}

/// Removes a role that is not granted. The parameter `namespace` selects a role of that namespace.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/roles/{ref}", tag = "access",
    params(("ref" = String, Path, description = "the name")),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    let namespace = params.allow(&["namespace"])?.text("namespace").map(parse).transpose()?;
    api.backend.rights().check(&Action::on_roles(DELETE, namespace.as_ref()))?;
    let (access, role) = (current(&api).await, RoleName { namespace, name: reference.clone() });
    if !access.roles().contains_key(&role) {
        refuse_built_in(&reference)?;
        return Err(missing(format!("role {reference}")));
    }
    if access.grants().values().any(|it| it.role == role) {
        return Err(ApiError::in_use(format!(
            "the role {reference} is granted: see `swarm grant ls`"
        )));
    }
    respond(&api, &write, reference, AccessEdit::RemoveRole(role)).await
}
