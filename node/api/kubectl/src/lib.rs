//! The subset of the Kubernetes API that the everyday commands of kubectl need.
//!
//! This crate only translates: `swarm_kube` turns objects into changes, and the native API applies the changes.
//! The Kubernetes API is served on a socket beside the native socket. kubectl needs a TCP port. The module
//! `listener` opens that port when an administrator asks for it.

mod access;
mod body_fields;
mod budget;
mod cache;
mod call;
mod claim_deletion;
mod claims;
mod collection;
mod connection_lease;
mod derived_workloads;
mod discovery;
mod edit;
mod enrichment;
mod eviction;
mod excerpt;
mod feed;
mod field_managers;
mod fields;
mod filter;
mod generated_name;
mod listener;
mod logs;
mod metrics;
mod node;
mod node_change;
mod node_ports;
mod noop_update;
mod page;
mod patch;
mod pod_change;
mod pods;
mod protobuf;
mod read;
mod reply;
mod resource;
mod reviews;
mod rollout;
mod routes;
mod secret;
mod selector;
mod show;
mod snapshot;
mod streams;
mod taints;
mod versions;
mod virtual_groups;
mod watch;
mod write;

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use swarm_native::{Body, Native, Translator};
use swarm_node::backend::Facts;
use tokio::sync::Semaphore;

pub use listener::{Access, PORT_PATH};

/// The name of the socket in a data directory.
pub const SOCKET_NAME: &str = "kube.sock";

/// The API of Kubernetes.
#[derive(Debug, Clone)]
pub struct Kubernetes {
    listener: Arc<listener::ListenerHandle>,
    /// Allows only one change at a time through this node, because each change is a read-modify-write.
    write_lock: Arc<Semaphore>,
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self { listener: Arc::default(), write_lock: Arc::new(Semaphore::new(1)) }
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
            PORT_PATH => self.listener.clone().answer(native, request).boxed(),
            _ => routes::answer(native, self.write_lock.clone(), request),
        }
    }

    fn run(&self, native: Native, facts: Facts) -> BoxFuture<'static, ()> {
        self.listener.clone().run(native, facts, self.write_lock.clone()).boxed()
    }
}
