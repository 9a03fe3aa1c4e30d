//! The subresource `proxy` of pods and Services: requests in HTTP or HTTPS, without upgrades.
//!
//! The dashboard has the same origin, so no credential goes to the pod, and its pages run in a sandbox.

mod links;
mod node;

use std::time::Duration;

use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use swarm_net::port::Connector;
use tokio::time::timeout;

use self::links::Links;
pub(crate) use self::node::of_node;
use crate::call::Call;
use crate::node::Node;
use crate::pod_link::{self, Link};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;

/// The time for the handshake of TLS.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The longest name of a port.
const PORT_MAX: usize = 63;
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

fn failed(why: impl std::fmt::Display) -> Error {
    Error::new(StatusCode::SERVICE_UNAVAILABLE, format!("error trying to reach service: {why}"))
}

/// Passes the request on. The name of `target` has the form `NAME` or `[SCHEME:]NAME:PORT`.
pub(crate) async fn answer(call: &Call, target: Target) -> Result<Reply, Error> {
    let (scheme, name, port) = match target.name.split(':').collect::<Vec<_>>()[..] {
        [name] => ("", name, ""),
        [name, port] => ("", name, port),
        [scheme, name, port] => (scheme, name, port),
        _ => return Err(Error::bad("the name must be NAME or [SCHEME:]NAME:PORT")),
    };
    if !matches!(scheme, "" | "http" | "https") || port.len() > PORT_MAX {
        return Err(Error::bad(
            "the scheme must be http or https, and the port a name or a number",
        ));
    }
    if call.head.headers.contains_key(header::UPGRADE) {
        return Err(Error::bad("the proxy carries no upgrades: use `kubectl port-forward`"));
    }
    crate::admission::check_action(call, &target).boxed().await?;

    // The connection also reaches ports on the pod's loopback address, as `port-forward` does.
    let namespace = target.namespace.as_str();
    let action = crate::access::action("create", "", [namespace, "pods", "", "portforward"]);
    let node = &Node::new(call.node.0.admit_named(&action, false)?);
    let mut link = if target.resource.kind() == "Pod" {
        let number = (!port.is_empty()).then(|| port.parse()).transpose();
        let number =
            number.map_err(|error| Error::bad(format!("invalid port {port:?}: {error}")))?;
        pod_link::to_pod(node, namespace, name, number).boxed().await?
    } else {
        pod_link::to_service(node, namespace, name, port).boxed().await?
    };

    // The pod and the port exist, so these segments need no escaping.
    let prefix = format!("/{}", call.path[..PREFIX].join("/"));
    let rest = call.head.uri.path().splitn(PREFIX + 2, '/').nth(PREFIX + 1);
    let query = call.head.uri.query().map(|it| format!("?{it}")).unwrap_or_default();
    if rest.is_none() && matches!(call.method, Method::GET | Method::HEAD) {
        // Relative links need the slash.
        let mut reply = reply::document(StatusCode::MOVED_PERMANENTLY, String::new());
        let location = format!("{prefix}/{query}").parse().map_err(Error::internal)?;
        reply.headers_mut().insert(header::LOCATION, location);
        return Ok(reply);
    }
    if scheme == "https" {
        link = secured(link).boxed().await?;
    }
    let path = format!("/{}", rest.unwrap_or_default());
    let request = Request::builder().method(&call.method).uri(format!("{path}{query}"));
    let mut request = request
        .header(header::HOST, name)
        .body(Full::new(call.body.clone()))
        .map_err(Error::internal)?;
    request.headers_mut().extend(passing(&call.head.headers));
    relayed(pod_link::send(node, link, request).await.map_err(failed)?, name, &path, prefix)
}

/// Starts TLS. As in Kubernetes, any certificate is accepted: the mesh has already led to the right pod.
async fn secured(link: Link) -> Result<Link, Error> {
    let connector = Connector::for_probes().map_err(Error::internal)?;
    let stream = timeout(HANDSHAKE, connector.connect(Box::new(link))).await.map_err(failed)?;
    Ok(Box::new(stream.map_err(failed)?))
}

/// The answer of `host` to a request for `asked`. The client reaches that host under the path `prefix`.
fn relayed(
    answer: Response<Incoming>,
    host: &str,
    asked: &str,
    prefix: String,
) -> Result<Reply, Error> {
    let (head, body) = answer.into_parts();
    if head.status.is_informational() {
        return Err(failed(format!("it answered {}", head.status)));
    }
    let text = |name| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let mut headers = passing(&head.headers);
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    if let Some(location) = links::location(host, asked, text(header::LOCATION)) {
        headers.insert(header::LOCATION, format!("{prefix}{location}").parse().map_err(failed)?);
    }

    let is_page = text(header::CONTENT_TYPE).starts_with("text/html")
        && text(header::CONTENT_ENCODING).is_empty()
        && text(header::CONTENT_RANGE).is_empty();
    let body = body.map_err(Into::into).boxed_unsync();
    let mut links = Links::new(prefix);
    let mut reply = Reply::new(match is_page {
        true => body.map_frame(move |it| it.map_data(|piece| links.rewrite(&piece))).boxed_unsync(),
        false => body,
    });
    (*reply.status_mut(), *reply.headers_mut()) = (head.status, headers);
    Ok(reply)
}
