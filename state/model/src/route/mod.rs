//! HTTP routes: what users declare, and what every member can read about their certificates.

mod certificate;
mod conflict;
mod holder;
mod of_service;
mod settings;
mod spec;
mod text;

pub use self::certificate::{HOSTS, LOCAL_CA, RouteCertificate};
pub use self::holder::Routed;
pub use self::settings::RoutingSpec;
pub use self::spec::{
    ALL_HOSTS, CorsSpec, OTHER_HOSTS, PathMatch, ROUTES_MAX, RouteSpec, is_host, validate,
};
pub use self::text::range;
use crate::port::{HostPort, Protocol};
use crate::view::View;

impl View {
    /// The settings of all routes.
    pub fn routing(&self) -> RoutingSpec {
        self.cluster.as_ref().and_then(|it| it.spec.routing.as_deref()).cloned().unwrap_or_default()
    }

    /// The ports of the proxies for HTTP and HTTPS; `None` for one that is published instead.
    pub fn proxy_ports(&self) -> [Option<u16>; 2] {
        let is_free = |number| {
            !self.published_at(number).contains(&HostPort { number, protocol: Protocol::Tcp })
        };
        self.routing().ports().map(|port| is_free(port).then_some(port))
    }
}
