//! The HTTP client for registries, with the state that all requests of a node share.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::Response;
use http::request::Builder;
use swarm_web::address::Address;
use swarm_web::dial::late;
use swarm_web::exchange::{Body, Content, exchange};
use swarm_web::fence::{Fence, checked};
use swarm_web::pool::Pool;
use swarm_web::proxy::Proxies;
use swarm_web::route::Route;
use swarm_web::tls::Tls;
use tokio::time::timeout;

use super::mirrors::Mirrors;
use super::pauses::Pauses;
use super::tokens::Tokens;

/// The client of a node.
pub(super) struct Client {
    pub(super) mirrors: Mirrors,
    pub(super) proxies: Proxies,
    pub(super) tls: Tls,
    pub(super) patience: Duration,
    pub(super) pool: Pool,
    pub(super) tokens: Tokens,
    pub(super) pauses: Pauses,
    pub(super) fence: Option<Arc<dyn Fence>>,
}

impl Client {
    /// Sends one request. `extra` is additional time for sending the content.
    pub(super) async fn send(
        &self,
        to: &Address,
        fence: Option<&dyn Fence>,
        head: Builder,
        content: Content<'_>,
        extra: Duration,
    ) -> io::Result<Response<Body>> {
        let head = head.body(()).map_err(io::Error::other)?;
        let (proxy, mut addresses) = (self.proxies.to(to), None);
        // The check precedes the pool, which may hold a connection to a mirror.
        if let Some(fence) = fence {
            let found = checked(fence, (&to.host, to.port), proxy.is_some());
            let found = timeout(self.patience, Box::pin(found)).await;
            addresses = Some(found.map_err(|_late| late(self.patience))??);
        }
        let route = Route { to, addresses: addresses.as_deref(), proxy, tls: &self.tls };
        exchange(route, &self.pool, (head, content), (self.patience + extra, self.patience)).await
    }
}
