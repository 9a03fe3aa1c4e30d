//! Checks the HTTP routes of services and balancers.

use swarm_model::feature::Feature;
use swarm_model::namespace::Namespace;
use swarm_model::route::RouteSpec;
use swarm_model::spec_error::SpecError;

use super::Change;

impl Change<'_> {
    /// Checks the routes of the service or balancer `id`.
    pub(super) fn check_routes(
        &self,
        id: u128,
        namespace: &Namespace,
        routes: &[RouteSpec],
    ) -> Result<(), SpecError> {
        let fault = routes.iter().find_map(|route| {
            let conflict = self.view.route_conflict(namespace, route, &|it| it.id() == id);
            conflict.or_else(|| self.missing_secret(id, namespace, route))
        });
        fault.map_or(Ok(()), |reason| Err(SpecError::new("Routes", reason)))
    }

    /// A route that has lost its secret does not block other changes.
    fn missing_secret(&self, id: u128, namespace: &Namespace, route: &RouteSpec) -> Option<String> {
        let mut secrets = route.certificate_secrets.iter().chain(&route.password_secret);
        let missing = secrets.find(|name| self.view.route_secret(namespace, name).is_none())?;
        let holders = self.view.routed_with(Feature::Host(&route.host));
        let is_known = holders.iter().any(|it| it.id() == id && it.routes().contains(route));
        (!is_known).then(|| format!("secret {missing} does not exist, or has more than 16 KiB"))
    }
}
