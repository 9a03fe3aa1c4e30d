//! An HTTPS server for the tests of webhooks. The path of a request selects its behaviour.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::StreamExt as _;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::node::Node;

/// A server on port 18443 of a node's machine, with the names `127.0.0.1` and `hook.default.svc`.
pub(super) struct WebhookServer {
    /// The value for `caBundle`.
    pub(super) authority: String,
    _running: DropGuard,
}

impl WebhookServer {
    pub(super) fn start(node: &Node) -> Result<Self> {
        let names = ["127.0.0.1", "hook.default.svc"].map(String::from);
        let own = rcgen::generate_simple_self_signed(names)?;
        let config = ServerConfig::builder_with_provider(swarm_net::provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth();
        let config =
            config.with_single_cert(vec![own.cert.der().clone()], own.signing_key.into())?;
        let network = File::open(node.wrapper()[1].trim_start_matches("--net="))?;
        let bound = thread::spawn(move || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            std::net::TcpListener::bind("0.0.0.0:18443")
        });
        let listener = bound.join().ok().context("bind")??;
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stop = CancellationToken::new();
        let work = stop.clone().run_until_cancelled_owned(serve(listener, Arc::new(config).into()));
        thread::spawn(move || runtime.block_on(work));
        Ok(Self { authority: STANDARD.encode(own.cert.pem()), _running: stop.drop_guard() })
    }
}

async fn serve(listener: std::net::TcpListener, tls: TlsAcceptor) -> Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let clients = futures::stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    clients.for_each_concurrent(None, |(client, _)| connection(tls.clone(), client)).await;
    Ok(())
}

async fn connection(tls: TlsAcceptor, client: TcpStream) {
    if let Ok(stream) = tls.accept(client).await {
        Builder::new().serve_connection(TokioIo::new(stream), service_fn(answer)).await.ok();
    }
}

async fn answer(request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let mut review: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
    let asked = review["request"].take();
    let add = |path: &str, value: Value| {
        let patch =
            STANDARD.encode(json!([{"op": "add", "path": path, "value": value}]).to_string());
        json!({"allowed": true, "patchType": "JSONPatch", "patch": patch})
    };
    review["response"] = match head.uri.path() {
        "/hang" => std::future::pending().await,
        "/garbage" => return Ok(Response::new("<html>".into())),
        "/label" => add("/metadata/labels/seen", "once".into()),
        "/rename" => add("/metadata/namespace", "kube-system".into()),
        "/echo" => add("/metadata/annotations", json!({"asked": summary(&asked)})),
        "/warn" => json!({"allowed": true, "warnings": ["think twice"]}),
        "/convert" => {
            json!({"result": {"status": "Success"}, "convertedObjects": converted(&asked)})
        }
        _ => json!({"allowed": false, "status": {"code": 403, "message": summary(&asked)}}),
    };
    review["response"]["uid"] = asked["uid"].clone();
    let response = Response::builder().header("content-type", "application/json");
    Ok(response.body(review.to_string().into())?)
}

/// The facts of a request that are the same on every server.
fn summary(asked: &Value) -> String {
    let fields = "/operation /kind/kind /resource/version /resource/resource /subResource /namespace /name \
        /dryRun /options/kind /requestKind/version /object/metadata/labels/seen /oldObject/kind /object/spec/size";
    let values = fields.split(' ').filter_map(|it| asked.pointer(it));
    values.map(|it| it.to_string().replace('"', "")).collect::<Vec<_>>().join(" ")
}

/// The version v1 has `spec.size`, and v2 calls it `spec.width`.
fn converted(asked: &Value) -> Value {
    let version = &asked["desiredAPIVersion"];
    let (from, to) = if version == "hooks.test/v1" { ("width", "size") } else { ("size", "width") };
    let mut objects = asked["objects"].clone();
    for object in objects.as_array_mut().into_iter().flatten() {
        (object["apiVersion"], object["spec"]) =
            (version.clone(), json!({to: object["spec"][from]}));
    }
    objects
}
