//! What the sandbox of tenants needs to know beyond the replica.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarm_model::id::TaskId;
use swarm_model::view::View;
use tokio::sync::watch;

/// The metadata services of clouds that are not link-local: those of Alibaba, Azure and AWS.
pub(super) const METADATA: [IpAddr; 3] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
];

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
    /// All addresses of all nodes; empty while the cluster has had no sandboxed tenant.
    pub(crate) fn node_addresses(&self) -> Vec<IpAddr> {
        self.0.borrow().nodes.iter().copied().collect()
    }

    /// Whether the daemon may connect to `address` for a sandboxed tenant.
    pub(crate) fn may_reach(&self, view: &View, address: IpAddr) -> bool {
        let (address, facts) = (address.to_canonical(), self.0.borrow());
        let is_local = match address {
            IpAddr::V4(it) => it.is_link_local() || it.is_broadcast() || it.octets()[0] == 0,
            IpAddr::V6(it) => it.is_unicast_link_local() || it.is_unspecified(),
        };
        let is_special = is_local || address.is_loopback() || address.is_multicast();
        let may_be_node =
            facts.own.is_empty() || facts.own.contains(&address) || facts.nodes.contains(&address);
        // The programs of its holder answer at a floating address.
        !is_special && !may_be_node && !view.is_floating(address) && !METADATA.contains(&address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outside_addresses_are_reachable_and_none_before_the_own_are_known() {
        let (sandbox, ip) = (Sandbox::default(), |text: &str| text.parse::<IpAddr>().unwrap());
        let may_reach = |address| sandbox.may_reach(&View::default(), address);
        assert!(!may_reach(ip("192.0.2.9")));
        sandbox.0.send_modify(|it| {
            (it.own, it.nodes) = ([ip("192.0.2.1")].into(), [ip("192.0.2.2")].into())
        });
        assert!(may_reach(ip("192.0.2.9")));
        let closed = "192.0.2.1 ::ffff:192.0.2.2 127.0.0.2 0.0.0.0 :: ::1 169.254.7.7 fe80::1";
        for address in closed.split(' ').map(ip).chain(METADATA) {
            assert!(!may_reach(address), "{address}");
        }
    }
}
