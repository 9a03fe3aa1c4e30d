//! `TokenRequest` and `TokenReview`.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use swarm_gate::Proof;
use swarm_gate::backend::ProposeError;
use swarm_gate::identity::token::{ISSUER, LIFETIME};
use swarm_model::access::AccountName;
use swarm_model::access::identity::{AUDIENCE_MAX, PROJECTIONS_MAX};

use crate::body_fields::Sent;
use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::reviews::{AUTHENTICATION, review, user_info};

/// Signs a token of a service account.
pub(crate) async fn request(call: &Call, namespace: &str, name: &str) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    if !spec.part("boundObjectRef", 3)?.text("name", 3)?.is_empty() {
        return Err(Error::bad("boundObjectRef is not supported: give the pod a projected token"));
    }
    let audiences = spec.texts("audiences", 1)?;
    if audiences.len() > PROJECTIONS_MAX || audiences.iter().any(|it| it.len() > AUDIENCE_MAX) {
        return Err(Error::bad(format!(
            "a token has at most {PROJECTIONS_MAX} audiences of {AUDIENCE_MAX} bytes"
        )));
    }
    let ttl = match &*spec.text("expirationSeconds", 4)? {
        "" => LIFETIME,
        text => Duration::from_secs(
            text.parse().map_err(|error| Error::bad(format!("expirationSeconds: {error}")))?,
        ),
    };
    crate::daemon::Daemon::of(&call.node).open_account(namespace, name).await?;
    let pass = call.node.0.backend();
    let (access, full) =
        (pass.access(), format!("account:{namespace}/{name}").parse::<AccountName>());
    let account = full.ok().and_then(|it| access.account_named(&it));
    let account = account.ok_or_else(|| {
        Error::new(StatusCode::NOT_FOUND, format!("serviceaccounts {name:?} not found"))
    })?;
    let (token, until) =
        pass.sign_token(account, audiences.clone(), ttl).await.map_err(|error| match error {
            ProposeError::Forbidden { reason } => Error::new(StatusCode::FORBIDDEN, reason),
            other => Error::new(StatusCode::SERVICE_UNAVAILABLE, other.to_string()),
        })?;
    let answer = json!({
        "kind": "TokenRequest", "apiVersion": AUTHENTICATION, "metadata": {"name": name, "namespace": namespace},
        "spec": {"audiences": audiences, "expirationSeconds": ttl.min(LIFETIME).as_secs()},
        "status": {"token": token, "expirationTimestamp": until},
    });
    let warning = (ttl > LIFETIME).then(|| {
        "the token lasts one hour: `swarm access-token create` makes longer ones".to_owned()
    });
    Ok(reply::warned(reply::json(StatusCode::CREATED, &answer), warning.as_slice()))
}

/// Tells whose token the client has received.
pub(crate) fn check(call: &Call) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    let mut wanted = spec.texts("audiences", 2)?;
    wanted.extend(wanted.is_empty().then(|| ISSUER.to_owned()));
    let status = match call.node.0.gate().review(Proof::Token(&spec.text("token", 1)?)) {
        Ok((rights, own)) if wanted.iter().any(|it| own.contains(it)) => {
            wanted.retain(|it| own.contains(it));
            json!({"authenticated": true, "user": user_info(&rights), "audiences": wanted})
        }
        Ok(_) => {
            json!({"authenticated": false, "user": {}, "error": "the token is for another audience"})
        }
        Err(denial) => json!({"authenticated": false, "user": {}, "error": denial.to_string()}),
    };
    Ok(review(AUTHENTICATION, "TokenReview", &status))
}
