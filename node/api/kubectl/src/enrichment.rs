//! Completes the responses to reads: Secrets get their values, and autoscalers are converted to the API version of
//! the request.

use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use serde_json::{Value, json};

use crate::call::Call;
use crate::node::{Node, bytes, lines};
use crate::reply::{self, Error, Reply};
use crate::resource::{Resource, Target};
use crate::{read, secret, versions};

/// The type of the Secrets in which helm keeps its releases.
const RELEASE: &str = "helm.sh/release.v1";

/// Answers a GET request.
///
/// # Errors
/// When the object does not exist, the node refuses, or a Secret cannot be decrypted.
pub(crate) async fn answer(call: Call, target: Target) -> Result<Reply, Error> {
    let (node, resource, is_watch) = (call.node.clone(), target.resource, call.is("watch"));
    let is_complete =
        call.wants_table || !["Secret", versions::AUTOSCALER].contains(&resource.kind);
    let reply = read::answer(call, target).boxed().await?;
    if is_complete {
        return Ok(reply);
    }
    if is_watch {
        let events = lines(reply.into_body()).then(move |line| {
            let node = node.clone();
            async move {
                let event = event(&node, resource, &line).await;
                let failure = |error: Error| json!({"type": "ERROR", "object": error.status()});
                format!("{}\n", event.unwrap_or_else(failure))
            }
        });
        return Ok(reply::stream("application/json", events));
    }
    let mut answer: Value =
        serde_json::from_slice(&bytes(reply).await?).map_err(Error::internal)?;
    let mut warning = None;
    if let Some(Value::Array(items)) = answer.get_mut("items") {
        for item in items {
            warning = object(&node, resource, item).await?.or(warning);
        }
    } else {
        warning = object(&node, resource, &mut answer).await?;
    }
    Ok(reply::warned(reply::ok(&answer), warning.as_slice()))
}

async fn event(node: &Node, resource: Resource, line: &[u8]) -> Result<Value, Error> {
    let mut event: Value = serde_json::from_slice(line).map_err(Error::internal)?;
    object(node, resource, &mut event["object"]).await?;
    Ok(event)
}

/// Completes one object, and returns a warning if its values stay hidden.
async fn object(
    node: &Node,
    resource: Resource,
    object: &mut Value,
) -> Result<Option<String>, Error> {
    *object = versions::convert(object.take(), resource.version);
    match secret::reveal(node, object).await? {
        // Fail instead of warning. With only a warning, helm would skip the release that it cannot decode, and
        // would act as if the release did not exist.
        Some(reason) if object["type"] == RELEASE => Err(Error::new(
            StatusCode::FORBIDDEN,
            format!(
                "releases of helm cannot be read, because {reason}: use the kubeconfig of a manager"
            ),
        )),
        warning => Ok(warning),
    }
}
