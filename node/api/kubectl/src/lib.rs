//! The subset of the Kubernetes API that the everyday commands of kubectl need.
//!
//! This crate only translates: `swarm_kube` turns objects into changes, and the native API applies the changes.
//! The Kubernetes API is served on a socket beside the native socket. The TCP ports pass requests on to it.

mod access;
mod admission;
mod age;
mod amend;
mod body_fields;
mod budget;
mod cache;
mod call;
mod catalog;
mod cel;
mod cel_cost;
mod claim_deletion;
mod claims;
mod collection;
mod controllers;
mod conversion;
mod current;
mod custom;
mod daemon;
mod declaration;
mod defaults;
mod definition;
mod delegation;
mod deletion;
mod derived_workloads;
mod discovery;
mod duplicates;
mod edit;
mod eviction;
mod excerpt;
mod feed;
mod field_managers;
mod field_set;
mod field_types;
mod fields;
mod filter;
mod finalizers;
mod formats;
#[cfg(feature = "testing")]
pub mod fuzz;
mod generated_name;
mod hub_kinds;
mod hub_watch;
mod invalid;
mod item;
mod list;
mod logs;
mod manifests;
mod metrics;
mod namespace_creation;
mod namespace_limits;
mod node;
mod node_change;
mod node_ports;
mod openapi;
mod openapi_v2;
mod orphans;
mod output;
mod owners;
mod page;
mod patch;
mod pattern;
mod pipeline;
mod pod_change;
mod pod_link;
mod pods;
mod protobuf;
mod provided;
mod proxy;
mod read;
mod reply;
mod resource;
mod reviews;
mod rollout;
mod routes;
mod runtime_class;
mod secret;
mod selector;
mod server_fields;
mod shape;
mod show;
mod snapshot;
mod source;
mod store;
mod stored;
mod streams;
mod structural;
mod taints;
mod tenant_quota;
mod tenant_storage;
mod throttle;
mod tokens;
mod validation;
mod versions;
mod virtual_groups;
mod watch;
mod workload_rules;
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
#[non_exhaustive]
pub struct Kubernetes;

impl Translator for Kubernetes {
    fn socket_name(&self) -> &'static str {
        SOCKET_NAME
    }

    fn answer(
        &self,
        native: Native,
        request: Request<Incoming>,
    ) -> BoxFuture<'static, Response<Body>> {
        routes::answer(native, request)
    }

    fn is_watch(&self, request: &Request<Incoming>) -> bool {
        let mut pairs = request.uri().query().unwrap_or_default().split('&');
        let last = pairs.rfind(|it| it.starts_with("watch="));
        request.method().is_safe() && matches!(last, Some("watch=true" | "watch=True" | "watch=1"))
    }

    fn start(&self, daemon: &Native) {
        daemon.spawn("controllers", Box::pin(controllers::run(node::Node::new(daemon.clone()))));
    }

    fn reviewer(&self, daemon: &Native) -> Option<Arc<dyn swarm_native::Reviewer>> {
        Some(Arc::new(daemon::Daemon::new(daemon)))
    }

    fn dialect(&self) -> Dialect {
        Dialect::Kubernetes
    }

    fn version(&self) -> serde_json::Value {
        discovery::version()
    }
}
