//! The subset of the Kubernetes API that the everyday commands of kubectl need.
//!
//! This crate only translates: `swarm_kube` turns objects into changes, and the native API applies the changes.
//! The Kubernetes API is served on a socket beside the native socket. The TCP ports pass requests on to it.

mod access;
mod body_fields;
mod budget;
mod cache;
mod call;
mod claim_deletion;
mod claims;
mod collection;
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
mod hub_kinds;
mod hub_watch;
mod logs;
mod metrics;
mod node;
mod node_change;
mod node_ports;
mod noop_update;
mod openapi_v2;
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
mod tokens;
mod versions;
mod virtual_groups;
mod watch;
mod write;
mod write_locks;

use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use swarm_native::{Body, Dialect, Native, Translator};

/// The name of the socket in a data directory.
pub const SOCKET_NAME: &str = "kube.sock";

/// The API of Kubernetes.
#[derive(Debug, Clone, Default)]
pub struct Kubernetes {
    write_locks: Arc<write_locks::WriteLocks>,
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
        routes::answer(native, self.write_locks.clone(), request)
    }

    fn dialect(&self) -> Dialect {
        Dialect::Kubernetes
    }

    fn version(&self) -> serde_json::Value {
        discovery::document(&["version"]).unwrap_or_default()
    }
}
