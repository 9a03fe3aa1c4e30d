//! A node with all three APIs, and clients for any caller.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use swarm_access::Caller;
use swarm_gate::{Proof, digest};
use swarm_native::{Daemon, Native, Shutdown, Translator};
use swarm_net::task::TaskGroup;
use tokio::time::timeout;

use crate::fake::Fake;

/// A client of the node.
#[derive(Clone)]
pub(super) struct User {
    pub(super) fake: Arc<Fake>,
    pub(super) native: Native,
    daemon: Daemon,
    translators: [Arc<dyn Translator>; 2],
    tasks: TaskGroup,
    headers: Vec<(&'static str, String)>,
}

pub(super) fn service(name: &str, program: &Value) -> Value {
    let container =
        json!({"Image": format!("web:1@sha256:{}", "0".repeat(64)), "Program": program});
    let template = json!({"Runtime": {"Container": container}});
    json!({"Name": name, "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": template})
}

pub(super) fn token(subject: Option<&str>, secret: &str) -> Value {
    json!({"Subject": subject, "Kind": "token", "Digest": digest(secret.as_bytes())})
}

fn daemon(fake: &Arc<Fake>, tasks: &TaskGroup, translators: &[Arc<dyn Translator>]) -> Daemon {
    let mut daemon = Daemon::new(fake.clone(), &Shutdown::default(), tasks.clone());
    translators.iter().for_each(|it| daemon.attach(&**it));
    daemon
}

impl User {
    /// Root on a new node.
    pub(super) fn root() -> Self {
        let (fake, tasks) = (Arc::new(Fake::new(1)), TaskGroup::new());
        fake.upgrade(env!("CARGO_PKG_VERSION"));
        let translators: [Arc<dyn Translator>; 2] = [
            Arc::new(swarm_docker::Docker::default()),
            Arc::new(swarm_kubectl::Kubernetes::default()),
        ];
        let daemon = daemon(&fake, &tasks, &translators);
        Self {
            fake,
            native: Native::clone(&daemon),
            daemon,
            translators,
            tasks,
            headers: Vec::new(),
        }
    }

    /// The same client, on APIs that have forgotten all but the cluster's state.
    pub(super) fn restarted(&self) -> Self {
        let daemon = daemon(&self.fake, &self.tasks, &self.translators);
        Self { native: daemon.for_caller(self.native.caller().clone()), daemon, ..self.clone() }
    }

    pub(super) fn being(&self, caller: Caller) -> Self {
        Self { native: self.daemon.for_caller(caller), headers: Vec::new(), ..self.clone() }
    }

    pub(super) fn holding(&self, token: &str) -> Self {
        self.being(self.native.gate().identify(Proof::Token(token)).unwrap())
    }

    pub(super) fn with(&self, header: &'static str, value: &str) -> Self {
        let mut new = self.clone();
        new.headers.push((header, value.to_owned()));
        new
    }

    pub(super) fn within(&self, namespace: &str) -> Self {
        self.with("swarm-namespace", namespace)
    }

    /// Creates a user whose token is its name. A grant is `ROLE` or `ROLE NAMESPACE`.
    pub(super) async fn user(&self, name: &str, grants: &[&str]) -> Self {
        let subject = format!("user:{name}");
        self.ok("POST /v1/credentials", &token(Some(&subject), name)).await;
        for mut words in grants.iter().map(|it| it.split(' ')) {
            let grant =
                json!({"Subject": subject, "Role": words.next(), "Namespace": words.next()});
            self.ok("POST /v1/grants", &grant).await;
        }
        self.holding(name)
    }

    /// Sends `METHOD PATH`. The path chooses the API.
    pub(super) async fn open(&self, line: &str, body: &Value) -> Response<Incoming> {
        let is_patch = line.starts_with("PATCH");
        let media = if is_patch { "application/merge-patch+json" } else { "application/json" };
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        self.open_raw(line, media, body).await
    }

    /// Like [`Self::open`], for a body of any type.
    pub(super) async fn open_raw(
        &self,
        line: &str,
        media: &str,
        body: Bytes,
    ) -> Response<Incoming> {
        self.open_streamed(line, media, Body::from(body)).await
    }

    /// Like [`Self::open_raw`], for a body that may be late.
    pub(super) async fn open_streamed(
        &self,
        line: &str,
        media: &str,
        body: Body,
    ) -> Response<Incoming> {
        let (method, path) = line.split_once(' ').unwrap();
        let translator = (!path.starts_with("/v1/") && !path.starts_with("/metrics"))
            .then(|| self.translators[usize::from(path.starts_with("/api"))].clone());
        let (native, (near, far)) = (self.native.clone(), tokio::io::duplex(1 << 16));
        let answer = hyper::service::service_fn(move |request| {
            let (native, translator) = (native.clone(), translator.clone());
            async move { Ok::<_, Infallible>(native.answer(translator.as_deref(), request).await) }
        });
        let server =
            hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), answer);
        let (mut sender, client) =
            hyper::client::conn::http1::handshake(TokioIo::new(near)).await.unwrap();
        self.tasks.spawn("test server", async { drop(server.await) });
        self.tasks.spawn("test client", async { drop(client.await) });
        let request = Request::builder().method(method).uri(path);
        let request = self
            .headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, value));
        sender
            .send_request(request.header("content-type", media).body(body).unwrap())
            .await
            .unwrap()
    }

    /// The status, and as much of the body as arrives in a second. Status 0 means that the handler is waiting.
    pub(super) async fn send(&self, line: &str, body: &Value) -> (u16, String) {
        let Ok(mut response) = timeout(crate::DEADLINE, self.open(line, body)).await else {
            return (0, String::new());
        };
        let mut text = String::new();
        let read = async {
            while let Some(Ok(frame)) = response.frame().await {
                text += &String::from_utf8_lossy(&frame.into_data().unwrap_or_default());
            }
        };
        timeout(Duration::from_secs(1), read).await.ok();
        (response.status().as_u16(), text)
    }

    pub(super) async fn ok(&self, line: &str, body: &Value) -> Value {
        let (status, text) = self.send(line, body).await;
        assert!((200..300).contains(&status), "{line}: {status} {text}");
        serde_json::from_str(&text).unwrap_or(Value::String(text))
    }

    pub(super) async fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), &Value::Null).await
    }

    pub(super) async fn delete(&self, path: &str) {
        self.ok(&format!("DELETE {path}"), &Value::Null).await;
    }

    /// Expects an answer that has `expected` in `STATUS BODY`.
    pub(super) async fn refused(&self, line: &str, body: &Value, expected: &str) {
        let (status, text) = self.send(line, body).await;
        assert!(
            status >= 400 && format!("{status} {text}").contains(expected),
            "{line}: {status} {text}"
        );
    }
}
