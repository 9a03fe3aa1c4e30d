//! Balancers: their networks, virtual addresses and published ports.

use swarm_model::address::Holder;
use swarm_model::balancer::BalancerSpec;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::object::Object;
use swarm_model::object::{Declaration as _, ObjectSpec};
use swarm_model::outcome::Rejection;
use swarm_model::port::Port;
use swarm_model::spec_error::SpecError;

use super::Change;

impl Change<'_> {
    /// Checks a new or changed balancer, and gives it an address. Does nothing for other kinds of objects.
    pub(super) fn place_balancer(
        &mut self,
        id: ObjectId,
        spec: &ObjectSpec,
    ) -> Result<(), Rejection> {
        let Some(spec) = BalancerSpec::of(spec) else { return Ok(()) };
        let network = self.view.network_of(spec);
        let missing =
            || Rejection::NotFound { kind: Kind::Network, reference: spec.network.clone() };
        let network = network.ok_or_else(missing)?;
        let ports: Vec<Port> = spec.published().collect();
        self.check_floating(id, spec)?;
        self.check_routes(id.raw(), &spec.namespace, &spec.routes)
            .map_err(|error| Rejection::Invalid { kind: Kind::Balancer, error })?;
        self.check_ports_of_services(None, &ports)?;
        self.check_ports_of_balancers(Some(id), Kind::Balancer, &ports)?;
        if !self.view.addresses.contains_key(&(network, Holder::Balancer(id))) {
            self.forget_addresses(Holder::Balancer(id));
            self.give(network, Holder::Balancer(id));
        }
        Ok(())
    }

    /// Refuses `ports` if a balancer has already published one of them. The balancer with the id `own` is ignored.
    /// `kind` is the kind of object to name in the rejection.
    pub(super) fn check_ports_of_balancers(
        &self,
        own: Option<ObjectId>,
        kind: Kind,
        ports: &[Port],
    ) -> Result<(), Rejection> {
        for port in ports {
            let mut others =
                self.view.balancers_at(port.published).filter(|(id, _)| Some(*id) != own);
            if let Some((_, other)) =
                others.find(|(_, it)| it.published().any(|it| port.excludes(&it)))
            {
                let (port, name) = (port.host(), &other.name);
                let reason =
                    format!("port {port} is in use by balancer {name}: choose another one");
                return Err(Rejection::Invalid { kind, error: SpecError::new("Ports", reason) });
            }
        }
        Ok(())
    }

    /// The balancers in the network `spec`, as they are named in messages. Empty if `spec` is not a network.
    pub(super) fn balancers_in(&self, object: &Object) -> Vec<String> {
        if object.spec.kind() != Kind::Network {
            return Vec::new();
        }
        let inside =
            self.view.balancers().filter(|(_, it)| self.view.network_of(it) == Some(object.id));
        inside.map(|(_, it)| format!("balancer {}", it.name)).collect()
    }
}
