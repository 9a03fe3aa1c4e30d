//! The addresses and routes of a container's interface.
//!
//! The data plane sets them when a container starts. The daemon changes them while it runs, because only the
//! daemon knows the container's process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;

use swarm_model::id::{ObjectId, TaskId};
use swarm_model::subnet::Subnet;

use crate::dns::DNS_SERVER;
use crate::kernel::{Links, Namespace, Route, set, within};

/// The address of the gateway, as every container sees it.
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
/// The name of the interface in a container.
pub(super) const INSIDE: &str = "eth0";

/// The name of the other end of a container's interface. Names of interfaces have at most 15 characters.
pub(super) fn task_device(task: TaskId) -> String {
    let id = task.to_string();
    format!("t{}", &id[id.len().saturating_sub(13)..])
}

/// Sets the routes of a container that has `addresses`. Call it in the container's namespace.
pub(super) fn set_routes_inside(
    links: &mut Links,
    addresses: &BTreeMap<ObjectId, Ipv4Addr>,
    subnets: &BTreeMap<ObjectId, Subnet>,
) -> io::Result<()> {
    links.add_route(&Route::new(Subnet::one(GATEWAY), INSIDE))?;
    let through = |to, from| Route::new(to, INSIDE).via(GATEWAY).from(from);
    for (network, address) in addresses {
        let Some(to) = subnets.get(network) else { continue };
        links.add_route(&through(*to, *address))?;
    }
    let first = addresses.values().next().copied().unwrap_or(GATEWAY);
    links.add_route(&through(Subnet::ALL, first))?;
    set(&format!("conf/{INSIDE}/route_localnet"), "1")?;
    links.add_route(&through(Subnet::one(DNS_SERVER), first).in_local_table())
}

/// The route from the containers' network to one address of a container.
pub(super) fn route_to(address: Ipv4Addr, device: &str) -> Route<'_> {
    Route::new(Subnet::one(address), device).from(GATEWAY)
}

/// Gives a running container exactly these `addresses`. Its connections at the remaining addresses continue.
/// `namespace` is the name of the containers' network, and `pid` a process of the container. A container without
/// an interface stays as it is. Blocks, and is safe to repeat.
///
/// # Errors
/// When the process is not in the container, or the kernel refuses.
pub fn readdress(
    namespace: &str,
    (task, pid): (TaskId, u32),
    addresses: &BTreeMap<ObjectId, Ipv4Addr>,
    subnets: &BTreeMap<ObjectId, Subnet>,
) -> io::Result<()> {
    let (mut outside, device) =
        (within(Namespace::named(namespace)?, Links::here)?, task_device(task));
    let Some(index) = outside.index(&device) else { return Ok(()) };
    // The routes to the container change last, so they tell which addresses it has.
    let routes = outside.routes()?.into_iter().filter(|route| route.interface == index);
    let before: BTreeSet<Ipv4Addr> = routes.map(|route| route.to.first()).collect();
    let after: BTreeSet<Ipv4Addr> = addresses.values().copied().collect();
    if before == after {
        return Ok(());
    }
    let peer = outside.peer(&device)?;
    within(File::open(format!("/proc/{pid}/ns/net"))?, || {
        let mut links = Links::here()?;
        // The pid may belong to another process by now.
        if links.index(INSIDE) != peer || links.peer(INSIDE)? != Some(index) {
            return Err(io::Error::other(format!("process {pid} is not in the container")));
        }
        after.difference(&before).try_for_each(|new| links.add_address(INSIDE, *new))?;
        if !after.is_empty() {
            set_routes_inside(&mut links, addresses, subnets)?;
        }
        // The kernel removes the routes that have these addresses as their source.
        before.difference(&after).try_for_each(|old| links.remove_address(INSIDE, *old))
    })?;
    after.difference(&before).try_for_each(|new| outside.add_route(&route_to(*new, &device)))?;
    before.difference(&after).try_for_each(|old| outside.remove_route(&route_to(*old, &device)))
}
