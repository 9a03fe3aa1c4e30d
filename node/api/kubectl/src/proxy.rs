//! The subresource `proxy` of pods and Services: plain HTTP requests, without upgrades.
//!
//! The dashboard has the same origin, so no credential goes to the pod, and its pages run in a sandbox.

use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};

use crate::call::Call;
use crate::node::Node;
use crate::reply::{Error, Reply};
use crate::resource::Target;
use crate::{admission, pod_link};

/// The segments of `/api/v1/namespaces/NAMESPACE/pods/NAME/proxy`.
const PREFIX: usize = 7;
/// The headers that pass, in both directions.
const HEADERS: [HeaderName; 7] = [
    header::ACCEPT,
    header::ACCEPT_ENCODING,
    header::CONTENT_ENCODING,
    header::CONTENT_RANGE,
    header::CONTENT_TYPE,
    header::RANGE,
    header::USER_AGENT,
];

/// The pod or Service, if `path` leads through a proxy.
pub(crate) fn target(path: &[&str]) -> Option<Target> {
    matches!(path, ["api", "v1", "namespaces", _, "pods" | "services", _, "proxy", ..])
        .then(|| Target::of("v1", &path[2..PREFIX]))?
}

fn passing(headers: &HeaderMap) -> HeaderMap {
    let own = headers.iter().filter(|(name, _)| HEADERS.contains(name));
    own.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Passes the request on. The name of `target` has the form `NAME` or `[http:]NAME:PORT`.
pub(crate) async fn answer(call: &Call, target: Target) -> Result<Reply, Error> {
    let is_plain = !call.head.headers.contains_key(header::UPGRADE);
    let (name, port) = match target.name.split(':').collect::<Vec<_>>()[..] {
        [name] if is_plain => (name, ""),
        [name, port] | ["http" | "", name, port] if is_plain => (name, port),
        _ => {
            return Err(Error::bad(
                "the proxy carries plain HTTP only: use `kubectl port-forward`",
            ));
        }
    };
    admission::check_action(call, &target).boxed().await?;
    // The connection also reaches ports on the pod's loopback address, as `port-forward` does.
    let namespace = target.namespace.as_str();
    let action = crate::access::action("create", "", [namespace, "pods", "", "portforward"]);
    let node = &Node::new(call.node.0.admit_named(&action, false)?);
    let link = if target.resource.kind() == "Pod" {
        let number = (!port.is_empty()).then(|| port.parse()).transpose();
        let number =
            number.map_err(|error| Error::bad(format!("invalid port {port:?}: {error}")))?;
        pod_link::to_pod(node, namespace, name, number).boxed().await?
    } else {
        pod_link::to_service(node, namespace, name, port).boxed().await?
    };
    let rest = call.head.uri.path().splitn(PREFIX + 2, '/').nth(PREFIX + 1).unwrap_or_default();
    let query = call.head.uri.query().map(|it| format!("?{it}")).unwrap_or_default();
    let request = Request::builder().method(&call.method).uri(format!("/{rest}{query}"));
    let request = request.header(header::HOST, name).body(Full::new(call.body.clone()));
    let mut request = request.map_err(Error::internal)?;
    request.headers_mut().extend(passing(&call.head.headers));
    let failed = |why: String| {
        Error::new(StatusCode::SERVICE_UNAVAILABLE, format!("error trying to reach service: {why}"))
    };
    let answer = pod_link::send(node, link, request).await.map_err(|it| failed(it.to_string()))?;
    let (head, body) = answer.into_parts();
    if head.status.is_informational() {
        return Err(failed(format!("it answered {}", head.status)));
    }
    let mut reply = Response::new(body.map_err(Into::into).boxed_unsync());
    (*reply.status_mut(), *reply.headers_mut()) = (head.status, passing(&head.headers));
    reply
        .headers_mut()
        .insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    Ok(reply)
}
