//! Deletes the objects of a collection that match the selectors of a request. The deletion is not atomic.

use futures::FutureExt as _;
use http::{HeaderValue, StatusCode, header};
use serde_json::json;

use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::{claim_deletion, derived_workloads, eviction, read, write};

/// Answers a DELETE of a collection.
///
/// # Errors
/// When the collection cannot be deleted. If one object is refused, the others are still deleted.
pub(crate) async fn delete(call: &Call, target: &Target) -> Result<Reply, Error> {
    let kind = target.resource.kind();
    if !target.resource.has_collection_delete() {
        return Err(Error::unsupported(format!("the collection of {kind} cannot be deleted")));
    }
    if target.resource.is_namespaced() && target.namespace.is_empty() {
        return Err(Error::unsupported("a collection is deleted in one namespace at a time"));
    }
    if !matches!(call.get("limit"), "" | "0") || !call.get("continue").is_empty() {
        return Err(Error::bad("limit and continue are not supported for deleting a collection"));
    }
    let objects = read::objects(call, target).boxed().await?;
    let (mut warnings, mut refusals) = (Vec::<HeaderValue>::new(), Vec::<Error>::new());
    for object in &objects {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let one = Target { name, ..target.clone() };
        claim_deletion::await_stops(&call.node, &one).boxed().await;
        match delete_one(call, one).boxed().await {
            Ok(more) => warnings.extend(more),
            Err(error) if error.code == StatusCode::NOT_FOUND => {}
            Err(error) => refusals.push(error),
        }
    }
    let (refused, all) = (refusals.len(), objects.len());
    if let Some(mut first) = refusals.into_iter().next() {
        first.message = format!("{refused} of {all} objects were not deleted: {}", first.message);
        return Err(first);
    }
    // The right to delete objects does not include the right to read them.
    let mut action = swarm_access::Action::on_key(swarm_access::resources::LIST, &target.key());
    action.name = None;
    let may_list = call.node.0.backend().rights().allows(&action);
    let items = Vec::from_iter(
        objects.into_iter().filter(|_| may_list).map(|it| call.node.shown(kind, it)),
    );
    let mut reply = reply::ok(&json!({
        "kind": target.resource.list_kind(), "apiVersion": target.resource.version(), "items": items,
        "metadata": {"resourceVersion": call.node.0.backend().view().revision.to_string()},
    }));
    warnings.sort();
    warnings.dedup();
    for warning in warnings {
        reply.headers_mut().append(header::WARNING, warning);
    }
    Ok(reply)
}

/// Deletes one object in the same way as a DELETE request for that object's own path, and returns the warnings.
async fn delete_one(call: &Call, target: Target) -> Result<Vec<HeaderValue>, Error> {
    let special = match target.resource.kind() {
        "Pod" => eviction::delete(call, &target).boxed().await?,
        _ => derived_workloads::write(call, &target).boxed().await?,
    };
    let reply = match special {
        Some(reply) => reply,
        None => write::answer(call, target).boxed().await?,
    };
    Ok(reply.headers().get_all(header::WARNING).iter().cloned().collect())
}
