//! Further APIs, each on a socket of its own. They translate their requests into those of the native API, so that
//! every rule exists once.

use std::fmt::Debug;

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

use swarm_model::actor::Actor;

/// Why a body ended early.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a request or an answer. It may be a stream.
pub type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Another API of the node.
pub trait Translator: Debug + Send + Sync + 'static {
    /// The name of its socket, which is beside that of the native API and has the same access rights.
    fn socket_name(&self) -> &'static str;

    /// Answers a request. `native` has the rights of the client.
    fn answer(
        &self,
        native: Native,
        request: Request<Incoming>,
    ) -> BoxFuture<'static, Response<Body>>;
}

/// The native API, with the rights of one client. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Native {
    router: TowerToHyperService<Router>,
    caller: Actor,
}

impl Native {
    pub(super) fn new(router: Router, caller: Actor) -> Self {
        Self { router: TowerToHyperService::new(router), caller }
    }

    /// Answers a request that needs no upgrade of its connection.
    pub fn call(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>> {
        let request = request.map(axum::body::Body::new);
        let boxed =
            |body: axum::body::Body| body.map_err(|it| Box::new(it) as BodyError).boxed_unsync();
        async move { self.route(request).await.map(boxed) }.boxed()
    }

    /// Answers a request of any connection.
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
}
