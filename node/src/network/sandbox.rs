//! What the sandbox of tenants needs to know beyond the replica.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarm_model::id::TaskId;
use tokio::sync::watch;

/// A handle to the newest [`Facts`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Sandbox(pub(super) watch::Sender<Facts>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Facts {
    /// The addresses of this machine; empty until they have been read.
    pub(super) own: BTreeSet<IpAddr>,
    /// The addresses of all nodes, as far as they are known.
    pub(super) nodes: BTreeSet<IpAddr>,
    /// The containers that are not tasks of the cluster.
    pub(super) guests: BTreeMap<Ipv4Addr, TaskId>,
}

impl Sandbox {
    /// Whether the daemon may connect to `address` for a sandboxed tenant.
    pub(crate) fn may_reach(&self, address: IpAddr) -> bool {
        let (address, facts) = (address.to_canonical(), self.0.borrow());
        let is_local = match address {
            IpAddr::V4(it) => it.is_link_local() || it.is_broadcast() || it.octets()[0] == 0,
            IpAddr::V6(it) => it.is_unicast_link_local() || it.is_unspecified(),
        };
        let is_special = is_local || address.is_loopback() || address.is_multicast();
        let may_be_node =
            facts.own.is_empty() || facts.own.contains(&address) || facts.nodes.contains(&address);
        !is_special && !may_be_node
    }
}
