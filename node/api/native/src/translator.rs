//! Additional APIs, each on its own socket. These APIs translate their requests into requests to the native API,
//! so that every rule is implemented only once.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::net::UnixStream;

use swarm_model::actor::Actor;
use swarm_model::config::Data;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::resource::ResourceKey;
use swarm_model::units::Timestamp;
use swarm_net::task::TaskGroup;

use super::replica::{Reading, Refusal, Replica};
use super::shutdown::Shutdown;
use super::{connection, kube_secrets};
use swarm_node::backend::{Backend, Facts, ProposeError};

/// Why a body ended early.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a request or a response. It may be a stream.
pub type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Another API of the node.
pub trait Translator: Debug + Send + Sync + 'static {
    /// The file name of the translator's socket. That socket is in the same directory as the native API's socket,
    /// and has the same access rights.
    fn socket_name(&self) -> &'static str;

    /// Answers a request. Calls through `native` are made with the rights of the client.
    fn answer(
        &self,
        native: Native,
        request: Request<Incoming>,
    ) -> BoxFuture<'static, Response<Body>>;

    /// The translator's background work while the node runs. Calls through `native` are made with the rights of
    /// the daemon's user.
    fn run(&self, _native: Native, _facts: Facts) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

/// The native API, with the rights of one client. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Native {
    router: TowerToHyperService<Router>,
    backend: Arc<dyn Backend>,
    replica: Replica,
    caller: Actor,
    closing: Shutdown,
    tasks: TaskGroup,
}

impl Native {
    pub(super) fn new(
        router: Router,
        backend: Arc<dyn Backend>,
        replica: Replica,
        caller: Actor,
        closing: Shutdown,
        tasks: TaskGroup,
    ) -> Self {
        Self { router: TowerToHyperService::new(router), backend, replica, caller, closing, tasks }
    }

    /// Direct access to the state, for reads that would be too expensive as JSON.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Stores the translation of Kubernetes objects, which was made from `reading`. Returns the warnings.
    ///
    /// # Errors
    /// The code [`OUTDATED`](crate::OUTDATED) asks for a new translation. Nothing was changed then.
    pub async fn commit(
        &self,
        reading: &Reading,
        changes: swarm_kube::Changes,
        is_dry: bool,
    ) -> Result<Vec<String>, Refusal> {
        reading.commit(self.caller.clone(), changes, is_dry).await
    }

    /// Whether the client is root or the daemon's user.
    pub fn is_privileged(&self) -> bool {
        let owner = rustix::process::geteuid().as_raw();
        self.caller.uid.is_some_and(|uid| uid == 0 || uid == owner)
    }

    /// The wall clock.
    pub fn now(&self) -> Timestamp {
        self.backend.now()
    }

    /// The version and the content of the secret `name`; `None` unless the secret was created from the Kubernetes
    /// Secret `owner`, such as `Secret/default/db`.
    ///
    /// # Errors
    /// [`ProposeError::Forbidden`] on a worker, and for a client that is not privileged. Another error if no
    /// reachable manager has the key that decrypts the secret.
    pub async fn kube_secret(
        &self,
        name: &Name,
        owner: &ResourceKey,
    ) -> Result<Option<(Version, Data)>, ProposeError> {
        if !self.is_privileged() {
            let reason = "only root and the node's own user may read secrets".to_owned();
            return Err(ProposeError::Forbidden { reason });
        }
        let view = self.backend.view();
        let Some((object, secret)) = kube_secrets::find(&view, name, owner) else {
            return Ok(None);
        };
        let content = self.backend.unseal(object.id, secret.data.clone()).await?;
        Ok(Some((object.meta.version, content)))
    }

    /// Answers a request that needs no upgrade of its connection.
    pub fn call(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>> {
        let request = request.map(axum::body::Body::new);
        let boxed =
            |body: axum::body::Body| body.map_err(|it| Box::new(it) as BodyError).boxed_unsync();
        async move { self.route(request).await.map(boxed) }.boxed()
    }

    /// Passes a request to the native API's router, on behalf of this client.
    pub(super) async fn route(
        &self,
        mut request: Request<axum::body::Body>,
    ) -> axum::response::Response {
        request.extensions_mut().insert(self.caller.clone());
        match self.router.call(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    /// Runs a task that continues after the response, until the task ends or the node stops.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.tasks.token();
        self.tasks.spawn(name, async move {
            let _stopped = stop.run_until_cancelled(task).await;
        });
    }

    /// A connection to the native API, for requests that upgrade their connection.
    ///
    /// # Errors
    /// When the system has no free file descriptors.
    pub fn connect(&self) -> io::Result<UnixStream> {
        let (client, server) = UnixStream::pair()?;
        let native = self.clone();
        self.tasks.spawn("inner api connection", async move {
            connection::serve(server, &native.closing, |request| {
                let native = native.clone();
                async move { native.route(request.map(axum::body::Body::new)).await }
            })
            .await;
        });
        Ok(client)
    }
}
