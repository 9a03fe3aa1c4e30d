//! HTTP routes: what users declare, and what every member can read about their certificates.

mod certificate;
mod settings;
mod spec;
mod text;

use std::sync::Arc;

pub use self::certificate::{HOSTS, LOCAL_CA, RouteCertificate};
pub use self::settings::RoutingSpec;
pub use self::spec::RouteSpec;
use crate::feature::Feature;
use crate::port::{HostPort, Protocol};
use crate::service::Service;
use crate::task::Task;
use crate::view::View;

impl View {
    /// The services that have routes, by id.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services_with(Feature::Routed).filter(|it| !it.removing && !it.spec.routes.is_empty())
    }

    /// Whether a service has a route.
    pub fn has_routes(&self) -> bool {
        self.routed_services().next().is_some()
    }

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

    /// The port at which a task serves one of its service's routes. An update that changes the port together with
    /// the template leaves the old port to the old tasks.
    pub fn routed_port(&self, service: &Service, route: &RouteSpec, task: &Task) -> u16 {
        let is_old =
            !Arc::ptr_eq(&task.template, &service.template) && task.template != service.template;
        let records =
            self.histories.get(&service.id).filter(|_| is_old).map_or(&[][..], |it| it.records());
        let former = records.iter().rev().find(|it| it.spec.task_template == *task.template);
        let former =
            former.and_then(|it| it.spec.routes.iter().find(|it| it.has_address_of(route)));
        former.unwrap_or(route).port
    }
}
