//! Where requests go: to a node's socket or to a remote cluster, and into which namespace.

use std::sync::Arc;
use std::{fmt, io};

use http::{HeaderMap, HeaderValue};
use swarm_net::port::Duplex;

use super::endpoint::Endpoint;
use super::remote::Remote;

#[derive(Debug, Clone)]
pub(crate) enum Server {
    Local(Endpoint),
    Remote(Arc<Remote>),
}

#[derive(Debug, Clone)]
pub(crate) struct Destination {
    pub(super) server: Server,
    pub(super) namespace: Option<HeaderValue>,
}

impl Destination {
    pub(crate) fn remote(&self) -> Option<&Remote> {
        match &self.server {
            Server::Local(_) => None,
            Server::Remote(remote) => Some(remote),
        }
    }

    /// Connects, and adds the credential and the namespace to the `headers` of the connection's request.
    pub(super) async fn connect(&self, headers: &mut HeaderMap) -> io::Result<Box<dyn Duplex>> {
        if let Some(namespace) = &self.namespace {
            headers.insert("swarm-namespace", namespace.clone());
        }
        match &self.server {
            Server::Local(endpoint) => Ok(Box::new(endpoint.connect().await?)),
            Server::Remote(remote) => {
                remote.prepare(headers);
                Box::pin(remote.connect()).await
            }
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.server {
            Server::Local(endpoint) => endpoint.fmt(f),
            Server::Remote(remote) => remote.settings().preferred.unwrap_or_default().fmt(f),
        }
    }
}
