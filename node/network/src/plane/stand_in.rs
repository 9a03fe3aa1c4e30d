//! A network namespace with the addresses of a task that runs elsewhere, so that the daemon can accept connections
//! on the task's behalf.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::fd::AsFd as _;

use swarm_model::id::{ObjectId, TaskId};
use swarm_model::subnet::Subnet;

use super::interface::{INSIDE, route_to, set_routes_inside};
use super::network::MTU;
use crate::device::task_device;
use crate::kernel::{Links, Namespace, VethPair, disable_ipv6, in_new_namespace, within};

/// A namespace that is connected like a container, but has no process and no IPv6. The kernel removes the
/// namespace, with its interface and routes, once this value is dropped and all sockets in the namespace are
/// closed.
#[derive(Debug)]
pub struct StandIn(File);

impl StandIn {
    /// Creates the namespace. An earlier stand-in for `task` is replaced. `namespace` is the name of another
    /// network namespace: the one that connects the node's containers. The data plane must be running, and its
    /// topology has to list the task as local. This function blocks.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn attach(
        namespace: &str,
        task: TaskId,
        addresses: &BTreeMap<ObjectId, Ipv4Addr>,
        subnets: &BTreeMap<ObjectId, Subnet>,
    ) -> io::Result<Self> {
        let namespace = Namespace::named(namespace)?;
        let (mut outside, device) = (within(&namespace, Links::here)?, task_device(task));
        outside.remove(&device)?;
        let inside = in_new_namespace(|| {
            disable_ipv6("default")?;
            let (mut links, peer_in) = (Links::here()?, namespace.as_fd());
            links.add_pair(&VethPair {
                name: INSIDE,
                peer: &device,
                peer_in,
                mtu: MTU,
                gso_max: None,
            })?;
            links.set_up("lo")?;
            addresses.values().try_for_each(|address| links.add_address(INSIDE, *address))?;
            links.set_up(INSIDE)?;
            set_routes_inside(&mut links, addresses, subnets, &[])?;
            File::open("/proc/thread-self/ns/net")
        })?;
        outside.set_up(&device)?;
        addresses
            .values()
            .try_for_each(|address| outside.add_route(&route_to(*address, &device)))?;
        Ok(Self(inside))
    }

    /// Opens a listening socket in the namespace.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn listen(&self, at: SocketAddrV4) -> io::Result<TcpListener> {
        within(&self.0, || TcpListener::bind(at))
    }
}
