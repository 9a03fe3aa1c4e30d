//! Floating addresses, and their use by balancers.

use swarm_model::balancer::BalancerSpec;
use swarm_model::id::ObjectId;
use swarm_model::outcome::{Kind, Outcome, Rejection};
use swarm_model::spec_error::SpecError;
use swarm_model::traffic::AddressRange;

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn add_addresses(&mut self, range: AddressRange) -> Outcome {
        if let Some(reason) = self.view.floating_obstacle(range) {
            return Err(Rejection::Access { reason });
        }
        self.with_cluster(|cluster| {
            cluster.floating.push(range);
            cluster.floating.sort_unstable();
            DONE
        })
    }

    pub(super) fn remove_addresses(&mut self, range: AddressRange) -> Outcome {
        if !self.view.floating().contains(&range) {
            return DONE;
        }
        for address in range.addresses() {
            if let Some((_, user)) = self.view.balancers_on(address).next() {
                let reason =
                    format!("address {address} is in use by {}: remove that first", user.title());
                return Err(Rejection::Access { reason });
            }
        }
        self.with_cluster(|cluster| {
            cluster.floating.retain(|it| *it != range);
            DONE
        })
    }

    /// Balancers may share a floating address if their ports differ, but not across the border of a tenant.
    pub(super) fn check_floating(
        &self,
        id: ObjectId,
        spec: &BalancerSpec,
    ) -> Result<(), Rejection> {
        let Some(address) = spec.address.map(core::net::IpAddr::V4) else { return Ok(()) };
        let refuse = |problem: &str| {
            let error = SpecError::new("Address", format!("{address} {problem}"));
            Err(Rejection::Invalid { kind: Kind::Balancer, error })
        };
        if !self.view.is_floating(address) {
            return refuse("is not a floating address: see `swarm address ls`");
        }
        for (_, other) in self.view.balancers_on(address).filter(|it| it.0 != id) {
            if self.view.separates(&other.namespace, &spec.namespace) {
                return refuse("is in use by another namespace");
            }
            if let Some(port) = other.common_port(spec.ports.iter().map(|it| it.front())) {
                return refuse(&format!("has port {port} of {}", other.title()));
            }
        }
        Ok(())
    }
}
