//! Guests: sandboxed containers that are not tasks of the cluster, such as the steps of a tenant's build. A guest
//! reaches the outside and published ports, but no container.

use std::net::Ipv4Addr;

use swarm_model::id::TaskId;
use swarm_runtime::Interface;

use super::sandbox::Sandbox;
use super::tenants::{GUESTS, guest_subnet};

/// The address of a guest. Dropping it cuts the container off.
#[derive(Debug)]
pub(crate) struct Guest {
    sandbox: Sandbox,
    address: Ipv4Addr,
}

impl Guest {
    /// Gives the container `task` an address on this node.
    ///
    /// # Errors
    /// When the node has no data plane, or no address is free.
    pub(crate) fn admit(sandbox: &Sandbox, task: TaskId) -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("a node without root cannot isolate the containers of tenants".to_owned());
        }
        let subnet = guest_subnet();
        let all = u32::from(subnet.first()) + 1..u32::from(subnet.last());
        // The search starts at a random address, so that a guest rarely inherits the conntrack entries of another.
        let start = usize::try_from(task.raw() % u128::from(subnet.size())).unwrap_or_default();
        let mut all = all.clone().skip(start).chain(all).map(Ipv4Addr::from);
        let mut address = None;
        sandbox.0.send_modify(|facts| {
            address = all.find(|it| !facts.guests.contains_key(it));
            facts.guests.extend(address.map(|it| (it, task)));
        });
        let address = address.ok_or("this node runs too many build steps: try again")?;
        Ok(Self { sandbox: sandbox.clone(), address })
    }

    /// The interface for the container's launch.
    pub(crate) fn interface(&self) -> Interface {
        Interface { addresses: [(GUESTS, self.address)].into(), ..Interface::default() }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.sandbox.0.send_modify(|facts| {
            facts.guests.remove(&self.address);
        });
    }
}
