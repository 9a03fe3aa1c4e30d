//! Finds the handler of a request.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use swarm_access::Need;
use swarm_native::Native;
use tokio::sync::Semaphore;

use crate::call::Call;
use crate::node::Node;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::write_locks::WriteLocks;
use crate::{
    claim_deletion, collection, discovery, enrichment, eviction, logs, node_change, streams,
    virtual_groups, write,
};

/// The answer to `kubectl debug POD`.
const NO_DEBUG: &str = "containers cannot be added to a running pod: use `kubectl exec -it POD -c CONTAINER`, or \
    debug a copy of the pod with `kubectl debug POD -it --copy-to NAME --container FIRST --image IMAGE \
    --share-processes=false -- sh`";

/// The warning for a response that no majority has confirmed.
const NO_QUORUM: &str =
    "no quorum: this answer comes from the node's local state, which may be outdated";

/// Answers a request. A request that applies or deletes objects holds a write lock while it does so.
pub(crate) fn answer(
    native: Native,
    write_locks: Arc<WriteLocks>,
    request: Request<Incoming>,
) -> BoxFuture<'static, Reply> {
    let node = Node::new(native);
    let reader = node.clone();
    let answer = async move {
        reader.0.admit(Need::Login)?;
        let mut call = Call::read(reader, request).await?;
        crate::access::admit(&mut call)?;
        let namespace = call
            .path
            .iter()
            .skip_while(|it| *it != "namespaces")
            .nth(1)
            .and_then(|it| it.parse().ok());
        let tenant = namespace.and_then(|it| call.node.0.backend().view().namespaces.tenant(&it));
        route(call, &write_locks.of(tenant)).await
    };
    let finish = move |result: Result<Reply, Error>| {
        // A refusal needs the warning too: an object that is not found may exist.
        let reply = result.unwrap_or_else(|error| reply::json(error.code, &error.status()));
        reply::warned(reply, node.is_stale().then(|| NO_QUORUM.to_owned()).as_slice())
    };
    answer.map(finish).boxed()
}

/// Answers `/readyz`. A node without a quorum is not ready, so that a load balancer prefers other nodes.
async fn ready(node: &Node) -> Result<Reply, Error> {
    Snapshot::read(node).await?;
    if node.is_stale() {
        let message = "no quorum: this node cannot reach a majority of the managers";
        return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
    }
    Ok(healthy())
}

fn healthy() -> Reply {
    reply::stream("text/plain", futures::stream::iter(["ok".to_owned()]))
}

async fn route(call: Call, write_lock: &Semaphore) -> Result<Reply, Error> {
    let path: Vec<&str> = call.path.iter().map(String::as_str).collect();
    if let Some(document) = discovery::document(&path).filter(|_| call.method == Method::GET) {
        return Ok(reply::ok(&virtual_groups::announce(&path, document)));
    }
    if let Some(answer) = virtual_groups::answer(&call, &path).await {
        return answer;
    }
    let target = match &path[..] {
        ["openapi", "v2"] if call.method == Method::GET => {
            return Ok(crate::openapi_v2::answer(&call));
        }
        ["healthz" | "livez"] if call.method == Method::GET => return Ok(healthy()),
        ["readyz"] if call.method == Method::GET => {
            return ready(&call.node).await;
        }
        ["api", version, rest @ ..] => Target::of(version, rest),
        ["apis", group, version, rest @ ..] => Target::of(&format!("{group}/{version}"), rest),
        _ => None,
    };
    let unknown = || discovery::not_found(&path);
    let target = target.ok_or_else(unknown)?;
    if let Some(kind) = target.resource.of_hub().filter(|_| target.part.is_empty()) {
        return crate::hub_kinds::answer(&call, kind, target).boxed().await;
    }
    let is_read = call.method == Method::GET;
    match (target.resource.kind, target.part.as_str()) {
        ("Pod", "log") if is_read => return logs::of_pod(&call, &target).boxed().await,
        ("Pod", "exec") => return streams::exec(&call, &target).boxed().await,
        ("Pod", "attach") => return streams::attach(&call, &target).boxed().await,
        ("Pod", "portforward") => return streams::forward(&call, &target).boxed().await,
        ("Pod", "ephemeralcontainers") => return Err(Error::unsupported(NO_DEBUG)),
        ("Pod", "eviction") if call.method == Method::POST => {
            return eviction::evict(call, target, write_lock).boxed().await;
        }
        (_, "") if call.method == Method::DELETE && target.name.is_empty() => {
            return collection::delete(&call, &target, write_lock).boxed().await;
        }
        ("Pod", "") if call.method == Method::DELETE => {
            if let Some(reply) = eviction::delete(&call, &target).boxed().await? {
                return Ok(reply);
            }
        }
        ("Node", "") if matches!(call.method, Method::PATCH | Method::PUT) => {
            return node_change::answer(&call, &target).boxed().await;
        }
        (_, "scale") if target.resource.has_replicas() => {}
        (_, "status") if is_read && target.resource.has_status() => {}
        (_, "") => {}
        _ => return Err(unknown()),
    }
    if is_read {
        return enrichment::answer(call, target).boxed().await;
    }
    if call.method == Method::DELETE {
        claim_deletion::await_stops(&call.node, &target).boxed().await;
    }
    let _permit = write_lock.acquire().await.map_err(Error::internal)?;
    if let Some(reply) = crate::derived_workloads::write(&call, &target).boxed().await? {
        return Ok(reply);
    }
    write::answer(&call, target).boxed().await
}
