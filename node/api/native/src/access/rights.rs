//! `/v1/rights`: everything that the caller may do, so that a client needs to know no role.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use swarm_access::resources::{ALL, CREATE, DELETE, GET, LIST, UPDATE, USAGE, WATCH};
use swarm_access::{Action, Rights};
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;

use super::namespaces;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;

/// What the caller may do through this node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CallerRights {
    subject: String,
    admin: bool,
    /// Whether this node is a worker.
    worker: bool,
    /// Whether this node is a manager of a hub.
    hub: bool,
    /// When the session or the credential ends.
    expires_at: Option<Timestamp>,
    /// The actions that are allowed everywhere, like `update nodes`. `get values` means that no value is hidden.
    cluster: Vec<String>,
    /// All allowed actions in each namespace that the caller sees.
    namespaces: BTreeMap<String, Vec<String>>,
}

/// Lists the actions that the caller may perform.
#[cfg_attr(test, utoipa::path(get, path = "/v1/rights", tag = "access",
    responses((status = 200, description = "the rights", body = CallerRights))))]
pub(crate) async fn rights(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let (own, access) = (api.backend.rights(), api.backend.access());
    let mut names = namespaces::names(&api, &api.backend.widest_view());
    names.extend(
        own.grantees().flat_map(|it| access.grants_of(it)).filter_map(|it| it.namespace.clone()),
    );
    let ends = [own.credential().and_then(|it| it.expires_at), api.backend.gate().session_end()];
    let all = CallerRights {
        subject: own.caller().to_string(),
        admin: own.is_admin(),
        worker: own.is_on_worker(),
        hub: !own.is_on_worker() && api.federation.hub().settings().is_some(),
        expires_at: ends.into_iter().flatten().min(),
        cluster: actions(own, None),
        namespaces: names.iter().map(|it| (it.to_string(), actions(own, Some(it)))).collect(),
    };
    Ok(answer::json(StatusCode::OK, &all))
}

fn actions(own: &Rights, namespace: Option<&Namespace>) -> Vec<String> {
    let mut all = Vec::from_iter(own.sees_values(namespace).then(|| "get values".to_owned()));
    let is_tenant = own.tenant(namespace).is_some();
    for resource in ALL.iter().filter(|it| is_tenant || !it.name.ends_with("/tenant")) {
        let name = if *resource == USAGE { "pods.metrics.k8s.io" } else { resource.name };
        for verb in [GET, LIST, WATCH, CREATE, UPDATE, DELETE] {
            let action = Action::new(verb, *resource, namespace);
            if own.allows(&action) && own.predict(&action).is_ok() {
                all.push(format!("{verb} {name}"));
            }
        }
    }
    all
}
