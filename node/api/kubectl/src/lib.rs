//! The API of Kubernetes, as far as the everyday commands of kubectl need it.
//!
//! Only translates: `swarm_kube` turns objects into changes, and the native API makes them. The API is on a socket
//! beside the native one. kubectl needs a TCP port, which `door` opens when an administrator asks for it.

mod call;
mod discovery;
mod door;
mod filter;
mod logs;
mod node;
mod patch;
mod protobuf;
mod read;
mod reply;
mod resource;
mod routes;
mod show;
mod snapshot;
mod write;

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use swarm_node::api::backend::Facts;
use swarm_node::api::{Body, Native, Translator};
use tokio::sync::Semaphore;

pub use door::{Access, DOOR_PATH};

/// The name of the socket in a data directory.
pub const SOCKET_NAME: &str = "kube.sock";

/// The API of Kubernetes.
#[derive(Debug, Clone)]
pub struct Kubernetes {
    door: Arc<door::Door>,
    /// Changes through this node are made one at a time, since each one reads the objects first.
    turn: Arc<Semaphore>,
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self { door: Arc::default(), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Translator for Kubernetes {
    fn socket_name(&self) -> &'static str {
        SOCKET_NAME
    }

    fn answer(
        &self,
        native: Native,
        request: Request<Incoming>,
    ) -> BoxFuture<'static, Response<Body>> {
        match request.uri().path() {
            DOOR_PATH => self.door.clone().answer(native, request).boxed(),
            _ => routes::answer(native, self.turn.clone(), request),
        }
    }

    fn run(&self, native: Native, facts: Facts) -> BoxFuture<'static, ()> {
        self.door.clone().run(native, facts, self.turn.clone()).boxed()
    }
}
