//! The routes to the other nodes.

use std::collections::BTreeSet;
use std::io;

use swarm_model::subnet::Subnet;

use super::{ContainerNetwork, Note, OVERLAY};
use crate::kernel::{Family, Route};
use crate::plane::entry;
use crate::topology::Topology;

impl ContainerNetwork {
    /// Routes the subnets of all networks to the overlay device. Local containers have more specific routes.
    pub(super) fn set_routes(&mut self, topology: &Topology) -> io::Result<()> {
        let there = self.links.routes()?;
        let there = there.into_iter().filter(|route| route.interface == self.interfaces.overlay);
        let there: BTreeSet<Subnet> = there.map(|route| route.to).collect();
        let wanted: BTreeSet<Subnet> = topology.networks.values().map(|it| it.subnet).collect();
        self.routed = wanted.first().copied();
        for old in there.difference(&wanted) {
            self.links.remove_route(&Route::new(*old, OVERLAY))?;
        }
        wanted
            .difference(&there)
            .try_for_each(|new| self.links.add_route(&Route::new(*new, OVERLAY)))
    }

    pub(in crate::plane) fn set_return_routes(&mut self, topology: &Topology, note: Note<'_>) {
        note("set the return routes to other nodes", self.set_policy_routes(topology));
        if self.has_ipv6() {
            let what = "set the IPv6 return routes, which need IPV6_MULTIPLE_TABLES";
            note(what, self.ipv6.set_policy_routes(&self.policy_routes));
        }
    }

    /// Routes each reply to an outside client through the entry node, which is the node that the client has
    /// connected to.
    fn set_policy_routes(&mut self, topology: &Topology) -> io::Result<()> {
        let there: BTreeSet<u32> = self.links.policy_routes(Family::Ipv4)?.into_iter().collect();
        let numbers = entry::numbers(&topology.peers).into_values();
        let wanted: BTreeSet<u32> =
            numbers.filter(|_number| topology.has_outside_clients()).collect();
        for old in there.difference(&wanted) {
            self.links.remove_policy_route(&entry::policy_route(*old))?;
        }
        // Routes that an earlier process has added must be added again. They lost their next hops when this
        // process set the MAC address of the interface for outside clients.
        let is_missing =
            |number: &&u32| !there.contains(number) || !self.policy_routes.contains(number);
        for new in wanted.iter().filter(is_missing) {
            self.links.add_policy_route(&entry::policy_route(*new))?;
        }
        self.policy_routes = wanted;
        Ok(())
    }
}
