//! Connections from the API to pods and Services, for webhooks and proxies. They travel over the mesh.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use swarm_gate::remote::request::{ForwardAsk, Reach};
use swarm_runtime::chunk::Chunk;
use swarm_web::WebStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, split};
use tokio::time::timeout;

use crate::node::Node;
use crate::pods::Located;
use crate::reply::Error;
use crate::resource::Target;
use crate::show;
use crate::snapshot::Snapshot;
use crate::stored::items;

/// The number of pods that are tried for one connection, and the time that each has to accept it.
const TRIES_MAX: usize = 3;
const PATIENCE: Duration = Duration::from_secs(4);
const PIECE: usize = 16 << 10;

/// A connection. Dropping it closes it.
pub(crate) type Link = Box<dyn WebStream>;

fn unavailable(why: impl std::fmt::Display) -> Error {
    Error::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

fn target(namespace: &str, plural: &str, name: &str) -> Target {
    Target::of("v1", &["namespaces", namespace, plural, name]).expect("the resource is built in")
}

async fn object(node: &Node, target: Target) -> Result<Value, Error> {
    let (snapshot, _) = Snapshot::about(node, &Method::GET, &target).await?;
    show::find(&snapshot, &target).ok_or_else(|| target.not_found())
}

/// Connects to a ready pod of a Service. `port` is the number or the name of a port of the Service.
pub(crate) async fn to_service(
    node: &Node,
    namespace: &str,
    name: &str,
    port: &str,
) -> Result<Link, Error> {
    let service = object(node, target(namespace, "services", name)).boxed().await?;
    let endpoints = object(node, target(namespace, "endpoints", name)).boxed().await;
    let endpoints = endpoints.unwrap_or_default();
    let name_of = |port: &Value| port["name"].as_str().unwrap_or_default().to_owned();
    let mut ports = items(&service["spec"]["ports"]).iter();
    let port =
        ports.find(|it| it["port"].as_u64() == port.parse().ok()).map_or(port.into(), name_of);
    let mut pods = Vec::new();
    for subset in items(&endpoints["subsets"]) {
        let number = items(&subset["ports"]).iter().find(|it| name_of(it) == port);
        let number = number.and_then(|it| u16::try_from(it["port"].as_u64()?).ok());
        // Only pods of the Service's namespace count, so written Endpoints lead nowhere else.
        let names = items(&subset["addresses"]).iter().map(|it| it["targetRef"]["name"].as_str());
        pods.extend(names.filter_map(|it| it.zip(number)));
    }
    let mut failure = unavailable(format!("no endpoints available for service {name:?}"));
    for (pod, port) in pods.into_iter().take(TRIES_MAX) {
        match to_pod(node, namespace, pod, Some(port)).boxed().await {
            Ok(link) => return Ok(link),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Connects to a port of a pod; by default, to the first one that the pod declares.
pub(crate) async fn to_pod(
    node: &Node,
    namespace: &str,
    name: &str,
    port: Option<u16>,
) -> Result<Link, Error> {
    let pod = Located::require(node, &target(namespace, "pods", name)).await?;
    let first = items(&pod.object["spec"]["containers"])
        .iter()
        .find_map(|it| u16::try_from(it["ports"][0]["containerPort"].as_u64()?).ok());
    let ask = ForwardAsk { task: pod.running()?, port: port.or(first).unwrap_or(80) };
    let place = pod.task.node.ok_or_else(|| unavailable("the pod has no node"))?;
    let open = async {
        let stream = node.0.backend().reach(place, Reach::Forward(ask)).await;
        let mut stream = stream.map_err(unavailable)?;
        match stream.recv().await.map_err(unavailable)?.map(Chunk::of_message) {
            Some(Ok(Chunk::Ping)) => Ok(stream),
            Some(Ok(Chunk::Ended(ended))) => Err(unavailable(ended.message)),
            _ => Err(unavailable("the pod's node closed the connection")),
        }
    };
    let stream = timeout(node.0.backend().timing().stretch(PATIENCE), open).await;
    let stream = stream.map_err(|_late| unavailable("the pod's node does not answer"))??;
    let ((mut to, mut from), (ours, theirs)) = (stream.split(), duplex(PIECE));
    let (mut reading, mut writing) = split(ours);
    let upload = async move {
        let mut piece = vec![0; PIECE];
        // After a failure, the answer may still arrive.
        while let Ok(count @ 1..) = reading.read(&mut piece).await {
            to.send(Chunk::Input(Bytes::copy_from_slice(&piece[..count])).to_message()).await.ok();
        }
    };
    let download = async move {
        while let Ok(Some(message)) = from.recv().await
            && let Ok(Chunk::Output(bytes)) = Chunk::of_message(message)
            && writing.write_all(&bytes).await.is_ok()
        {}
    };
    let relay = futures::future::select(upload.boxed(), download.boxed());
    node.0.spawn("connection to a pod", relay.map(drop).boxed());
    Ok(Box::new(theirs))
}

/// Sends one request. The connection ends with the answer's body.
pub(crate) async fn send(
    node: &Node,
    link: Link,
    request: Request<Full<Bytes>>,
) -> hyper::Result<Response<Incoming>> {
    let (mut sender, connection) = handshake(TokioIo::new(link)).await?;
    node.0.spawn("request to a pod", connection.map(drop).boxed());
    sender.send_request(request).await
}
