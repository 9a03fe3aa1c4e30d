//! Keeps the routes of different services, balancers and namespaces apart.

use super::holder::Routed;
use super::spec::{ALL_HOSTS, RouteSpec};
use crate::feature::Feature;
use crate::namespace::Namespace;
use crate::view::View;

impl View {
    /// Why a namespace cannot have `route`. `is_own` picks the holders whose routes are being replaced.
    ///
    /// A host belongs to one namespace, because a path below it gets the host's cookies.
    pub fn route_conflict(
        &self,
        namespace: &Namespace,
        route: &RouteSpec,
        is_own: &dyn Fn(Routed<'_>) -> bool,
    ) -> Option<String> {
        let holders = |host: &str| {
            let mut all = self.routed_with(Feature::Host(host));
            all.retain(|it| {
                it.routes().iter().any(|it| it.host == host)
                    && self.allows_host(it.namespace(), host)
            });
            all
        };
        let is_foreign = |it: &Routed<'_>| it.namespace() != namespace;
        // A closed route hides an open one.
        let is_rival = |other: &RouteSpec| {
            other.weight.is_some() == route.weight.is_some()
                && other.closed.is_empty()
                && route.closed.is_empty()
        };
        let takes_place = |it: &Routed<'_>| {
            let mut same = it.routes().iter().filter(|other| other.has_address_of(route));
            !is_own(*it) && same.any(|other| is_foreign(it) || is_rival(other))
        };

        let mut others = holders(&route.host);
        if others.iter().any(takes_place) {
            return Some(format!("another service has the route {}", route.address()));
        }
        if others.is_empty()
            && let Some((_, domain)) = route.host.split_once('.')
        {
            others = holders(&format!("*.{domain}"));
        }
        let is_taken = route.host != ALL_HOSTS && others.iter().any(is_foreign);
        is_taken.then(|| format!("another namespace has the host {}", route.host))
    }
}
