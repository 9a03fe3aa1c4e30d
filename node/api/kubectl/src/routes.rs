//! Finds the handler of a request.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use swarm_access::Need;
use swarm_native::Native;

use crate::call::Call;
use crate::node::Node;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::{
    claim_deletion, collection, discovery, eviction, logs, node_change, streams, virtual_groups,
    write,
};

/// The warning for a response that no majority has confirmed.
const NO_QUORUM: &str =
    "no quorum: this answer comes from the node's local state, which may be outdated";

/// Answers a request.
pub(crate) fn answer(native: Native, request: Request<Incoming>) -> BoxFuture<'static, Reply> {
    let node = Node::new(native);
    let reader = node.clone();
    let answer = async move {
        reader.0.admit(Need::Login)?;
        let mut call = Call::read(reader, request).await?;
        crate::namespace_creation::settle(&mut call)?;
        crate::access::admit(&mut call)?;
        let warning = discovery::deprecation(&call);
        Ok(reply::warned(route(call).await?, warning.as_slice()))
    };
    let finish = move |result: Result<Reply, Error>| {
        // A refusal needs the warning too: an object that is not found may exist.
        let reply = result.unwrap_or_else(|error| error.reply());
        reply::warned(reply, node.is_stale().then(|| NO_QUORUM.to_owned()).as_slice())
    };
    answer.map(finish).boxed()
}

/// Answers `/readyz`. A node without a quorum is not ready, so that a load balancer prefers other nodes.
async fn ready(node: &Node) -> Result<Reply, Error> {
    node.read_cluster().await?;
    if node.is_stale() {
        let message = "no quorum: this node cannot reach a majority of the managers";
        return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
    }
    Ok(healthy())
}

fn healthy() -> Reply {
    reply::stream("text/plain", futures::stream::iter(["ok".to_owned()]))
}

async fn route(call: Call) -> Result<Reply, Error> {
    let path: Vec<&str> = call.path.iter().map(String::as_str).collect();
    if let Some(reply) = discovery::answer(&call, &path) {
        return Ok(reply);
    }
    if let Some(answer) = virtual_groups::answer(&call, &path).await {
        return answer;
    }
    if let Some(target) = crate::proxy::target(&path) {
        return crate::proxy::answer(&call, target).boxed().await;
    }
    let target = match &path[..] {
        ["healthz" | "livez"] if call.method == Method::GET => return Ok(healthy()),
        ["readyz"] if call.method == Method::GET => {
            return ready(&call.node).await;
        }
        ["api", "v1", "nodes", name, "proxy", rest @ ..] => {
            return crate::proxy::of_node(&call, name, rest).boxed().await;
        }
        ["api" | "apis", ..] => discovery::target(&call).await,
        _ => None,
    };
    let target = target.ok_or_else(|| discovery::not_found(&path))?;
    dispatch(call, target).await
}

async fn dispatch(call: Call, target: Target) -> Result<Reply, Error> {
    if let Some(kind) = target.resource.of_hub().filter(|_| target.part.is_empty()) {
        return crate::hub_kinds::answer(&call, kind, target).boxed().await;
    }
    let is_read = call.method == Method::GET;
    crate::daemon::Daemon::of(&call.node).prepare(&target).await;
    if !is_read {
        crate::throttle::check(&call, &target)?;
    }
    call.reserve_stored(&target).await?;
    crate::admission::check_action(&call, &target).boxed().await?;
    match (target.resource.kind(), target.part.as_str()) {
        ("Pod", "log") if is_read => return logs::of_pod(&call, &target).boxed().await,
        ("Pod", "exec") => return streams::exec(&call, &target).boxed().await,
        ("Pod", "attach") => return streams::attach(&call, &target).boxed().await,
        ("Pod", "portforward") => return streams::forward(&call, &target).boxed().await,
        ("Pod", "" | "status" | "ephemeralcontainers")
            if matches!(call.method, Method::PATCH | Method::PUT) =>
        {
            if let Some(reply) = crate::pod_change::answer(&call, &target).boxed().await? {
                return Ok(reply);
            }
        }
        ("Pod", "ephemeralcontainers") if is_read => {}
        ("Pod", "eviction") if call.method == Method::POST => {
            return eviction::evict(call, target).boxed().await;
        }
        (_, "") if call.method == Method::DELETE && target.name.is_empty() => {
            return collection::delete(&call, &target).boxed().await;
        }
        ("Pod", "") if call.method == Method::DELETE => {
            if let Some(reply) = eviction::delete(&call, &target).boxed().await? {
                return Ok(reply);
            }
        }
        ("Node", "" | "status") if matches!(call.method, Method::PATCH | Method::PUT) => {
            return node_change::answer(&call, &target).boxed().await;
        }
        (_, "scale") if target.resource.has_scale() => {}
        (_, "status") if target.resource.has_status() => {}
        (_, "") | ("Namespace", "finalize") => {}
        _ => {
            return Err(discovery::not_found(&Vec::from_iter(
                call.path.iter().map(String::as_str),
            )));
        }
    }
    if is_read {
        return crate::read::answer(call, target).boxed().await;
    }
    if call.method == Method::DELETE {
        claim_deletion::await_stops(&call.node, &target).boxed().await;
    }
    if let Some(reply) = crate::derived_workloads::write(&call, &target).boxed().await? {
        return Ok(reply);
    }
    write::answer(&call, target).boxed().await
}
