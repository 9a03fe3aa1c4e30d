//! `/v1/whoami` and `/v1/can-i`: the caller's identity and rights.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_access::resources::LIST;
use swarm_access::{Action, Rights};
use swarm_model::access::group_name;

use super::change::grantee;
use super::{credentials, grants};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::{Identity, Verdict};

/// Describes the caller.
#[cfg_attr(test, utoipa::path(get, path = "/v1/whoami", tag = "access",
    responses((status = 200, description = "the caller", body = Identity))))]
pub(crate) async fn whoami(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let (access, rights) = (api.backend.access(), api.backend.rights());
    let own = rights.grantees().flat_map(|it| access.grants_of(it));
    let identity = Identity {
        subject: rights.caller().to_string(),
        credential: rights.credential().map(|it| credentials::entry(&access, it)),
        namespace: rights.home().cloned(),
        groups: rights.groups().iter().map(|it| group_name(it)).collect(),
        grants: own.map(|it| grants::entry(&access, it)).collect(),
    };
    Ok(answer::json(StatusCode::OK, &identity))
}

/// Decides an action in the request's namespace, without performing it.
#[cfg_attr(test, utoipa::path(get, path = "/v1/can-i", tag = "access",
    params(("verb" = Option<String>, Query),
        ("resource" = String, Query, description = "a noun, or PLURAL[.GROUP][/SUBRESOURCE]"),
        ("name" = Option<String>, Query, description = "the object"),
        ("as" = Option<String>, Query, description = "another subject")),
    responses((status = 200, description = "the decision", body = Verdict))))]
pub(crate) async fn can_i(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&["verb", "resource", "name", "as", "stale"])?;
    let action = grants::asked(&params, api.backend.selection().namespace())?;
    let (access, own) = (api.backend.access(), api.backend.rights());
    let decision = match params.text("as") {
        None => own.predict(&action),
        Some(subject) => {
            own.check(&Action::on_grants(LIST, action.namespace.as_ref()))?;
            Rights::of_subject(&access, grantee(&access, subject)?)
                .with_shared_grants(&access, own, &[])
                .with_tenants_of(own)
                .predict(&action)
        }
    };
    let reason = decision.as_ref().err().map(ToString::to_string).unwrap_or_default();
    Ok(answer::json(StatusCode::OK, &Verdict { allowed: decision.is_ok(), reason }))
}
