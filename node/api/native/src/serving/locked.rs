//! The sockets of a locked node. They take the unlock key, and tell all other clients that the node is locked.
//!
//! The grants are encrypted, so the key is the only proof. Only the node's owner may erase the node without it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures::FutureExt as _;
use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use serde_json::{Value, json};
use swarm_gate::api_socket::{self, BindError};
use swarm_gate::frontend::{Locked, Serving};
use swarm_net::task::TaskGroup;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::answer;
use super::connection::{self, ACCEPT_PAUSE};
use super::dialect::Dialect;
use super::shutdown::Shutdown;
use crate::translator::Translator;

const CONNECTIONS_MAX: usize = 64;
const BODY_MAX: usize = 4096;
/// Time limit for a body, and for the start of the unlocked node.
const PATIENCE: Duration = Duration::from_secs(20);
/// Scripts match on Docker's wording.
const FOR_DOCKER: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please \
    use \"docker swarm unlock\" to unlock it.";

struct Socket {
    path: PathBuf,
    dialect: Dialect,
    version: Value,
    lock: Arc<dyn Locked>,
    closed: CancellationToken,
}

/// Serves the native socket at `path`, and those of `translators` beside it.
pub(crate) fn serve(
    path: &Path,
    translators: &[Arc<dyn Translator>],
    lock: &Arc<dyn Locked>,
    tasks: &TaskGroup,
) -> Result<Serving, BindError> {
    let (closed, mut paths) = (tasks.token().child_token(), Vec::new());
    let mut open = |path: PathBuf, dialect, version| {
        let listener = api_socket::bind(&path)?;
        paths.push(path.clone());
        let socket = Socket { path, dialect, version, lock: lock.clone(), closed: closed.clone() };
        let accepting = accept(listener, Arc::new(socket), tasks.clone());
        tasks.spawn("locked api", closed.clone().run_until_cancelled_owned(accepting).map(drop));
        Ok::<(), BindError>(())
    };
    open(path.to_owned(), Dialect::Native, Value::Null)?;
    for it in translators {
        if let Err(error) = open(path.with_file_name(it.socket_name()), it.dialect(), it.version())
        {
            tracing::warn!(%error, "cannot serve an additional API");
        }
    }
    let files = paths.clone();
    let close = async move {
        for file in files {
            std::fs::remove_file(file).ok();
        }
        closed.cancel();
    };
    Ok(Serving { paths, close: close.boxed() })
}

async fn accept(listener: UnixListener, socket: Arc<Socket>, tasks: TaskGroup) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        let Ok((stream, _unnamed)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let owners = [0, rustix::process::geteuid().as_raw()];
        let (is_owner, socket) =
            (stream.peer_cred().is_ok_and(|it| owners.contains(&it.uid())), socket.clone());
        tasks.spawn("locked api connection", async move {
            let (socket, closing) = (&*socket, Shutdown::default());
            let answer = |request: Request<Incoming>| socket.answer(request, is_owner).boxed();
            connection::serve_boxed(stream, &closing, None, &answer).await;
            drop(slot);
        });
    }
}

async fn body(request: Request<Incoming>) -> Option<Value> {
    let body = timeout(PATIENCE, Limited::new(request.into_body(), BODY_MAX).collect()).await;
    serde_json::from_slice(&body.ok()?.ok()?.to_bytes()).ok()
}

impl Socket {
    async fn answer(&self, request: Request<Incoming>, is_owner: bool) -> Response {
        let (path, is_post) = (request.uri().path().to_owned(), request.method() == Method::POST);
        let unversioned = path.strip_prefix("/v1.").and_then(|it| it.get(it.find('/')?..));
        let ok = |value: Value| answer::json(StatusCode::OK, &value);
        let mut response = match (self.dialect, is_post, unversioned.unwrap_or(&path)) {
            (Dialect::Native, true, "/v1/unlock") | (Dialect::Docker, true, "/swarm/unlock") => {
                self.unlock(body(request).await.unwrap_or_default()).await
            }
            (Dialect::Native, true, "/v1/leave") if is_owner => {
                if body(request).await.is_some_and(|it| it["Force"] == true) {
                    self.lock.leave();
                    ok(json!({"DaemonPid": std::process::id()}))
                } else {
                    self.locked()
                }
            }
            (Dialect::Native, false, "/v1/ping") => ok(json!("locked")),
            (Dialect::Docker, false, "/_ping") => Response::new("OK".into()),
            (Dialect::Docker, false, "/version") => ok(self.version.clone()),
            (Dialect::Docker, false, "/info") => ok(json!({
                "ServerVersion": self.version["Version"], "OSType": "linux", "Warnings": [self.lock.message()],
                "Swarm": {"NodeID": "", "NodeAddr": "", "LocalNodeState": "locked", "ControlAvailable": false,
                    "Error": FOR_DOCKER, "RemoteManagers": null},
            })),
            _ => self.locked(),
        };
        let headers = response.headers_mut();
        // The client's next request may be for the unlocked node.
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        if let Some(Ok(version)) = self.version["ApiVersion"].as_str().map(HeaderValue::from_str) {
            headers.insert("api-version", version);
            headers.insert("swarm", HeaderValue::from_static("locked"));
        }
        response
    }

    fn locked(&self) -> Response {
        let (status, message) = (StatusCode::SERVICE_UNAVAILABLE, self.lock.message());
        match self.dialect {
            Dialect::Native => answer::json(status, &json!({"Code": "locked", "Message": message})),
            Dialect::Docker => self.dialect.refusal(status, FOR_DOCKER),
            Dialect::Kubernetes => self.dialect.refusal(status, &message),
        }
    }

    /// Answers when the unlocked node serves, so that the client's next request finds it.
    async fn unlock(&self, body: Value) -> Response {
        if let Err(reason) = self.lock.unlock(body["UnlockKey"].as_str().unwrap_or_default()) {
            return self.dialect.refusal(StatusCode::UNAUTHORIZED, &reason);
        }
        let serves = async {
            self.closed.cancelled().await;
            while UnixStream::connect(&self.path).await.is_err() {
                sleep(ACCEPT_PAUSE).await;
            }
        };
        timeout(PATIENCE, serves).await.ok();
        answer::json(StatusCode::OK, &json!({}))
    }
}
