//! The network of the pods of a namespace, and the addresses that its balancers may route to.

use core::net::Ipv4Addr;

use crate::id::ObjectId;
use crate::kind::Kind;
use crate::namespace::Namespace;
use crate::subnet::Subnet;
use crate::tenant_network;
use crate::traffic::POD_NETWORK;
use crate::view::View;

impl View {
    /// The network of the pods of a namespace.
    pub fn pod_network(&self, namespace: &Namespace) -> Option<ObjectId> {
        let (home, name) = match self.is_tenant(namespace) {
            true => (namespace.clone(), tenant_network::NAME),
            false => (Namespace::default(), POD_NETWORK),
        };
        self.object_in(&home, Kind::Network, &name.parse().ok()?).map(|it| it.id)
    }

    /// Why a namespace may not have a backend at `address`. A sandboxed tenant learns of no network.
    pub fn backend_refusal(&self, namespace: &Namespace, address: Ipv4Addr) -> Option<String> {
        let has_it = |id| self.subnet(id).is_some_and(|it| it.contains(address));
        if matches!(address.octets()[0], 0 | 127 | 224..) || address.is_link_local() {
            return Some(
                "may not be an unspecified, loopback, link-local or multicast address".to_owned(),
            );
        }
        if self.pod_network(namespace).is_some_and(has_it) {
            return None;
        }
        if let Some(advice) =
            self.sandbox(namespace).and_then(|it| it.subnet_refusal(Subnet::one(address)))
        {
            return Some(format!("is outside of the tenant's network: {advice}"));
        }
        self.networks()
            .any(|(id, _)| has_it(id))
            .then(|| "is in another network of the cluster".to_owned())
    }
}
