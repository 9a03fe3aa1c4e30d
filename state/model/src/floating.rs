//! Floating addresses: addresses in a LAN that one node holds at a time.
//!
//! The cluster stores only the addresses and the balancers that use them. The data planes elect the holders.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::fmt;
use std::str::FromStr;

use crate::balancer::BalancerSpec;
use crate::feature::Feature;
use crate::id::ObjectId;
use crate::namespace::Namespace;
use crate::object::Declaration as _;
use crate::subnet::Subnet;
use crate::tenant::NamespaceSpec;
use crate::traffic::AddressRange;
use crate::view::View;

/// Maximum number of floating addresses in a cluster.
pub const FLOATING_MAX: usize = 256;

impl AddressRange {
    /// Whether the range includes `address`.
    pub fn contains(&self, address: IpAddr) -> bool {
        (self.first..=self.last).contains(&address)
    }

    /// Its addresses in ascending order.
    pub fn addresses(self) -> impl Iterator<Item = IpAddr> {
        let next = |it: &IpAddr| match it {
            IpAddr::V4(it) => Some(Ipv4Addr::from(it.to_bits().checked_add(1)?).into()),
            IpAddr::V6(it) => Some(Ipv6Addr::from(it.to_bits().checked_add(1)?).into()),
        };
        std::iter::successors(Some(self.first), next).take_while(move |it| *it <= self.last)
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last } = self;
        if first == last { write!(f, "{first}") } else { write!(f, "{first}-{last}") }
    }
}

impl FromStr for AddressRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse::<IpAddr>(), last.parse::<IpAddr>()) {
            (Ok(first), Ok(last)) if first <= last && first.is_ipv4() == last.is_ipv4() => {
                Ok(Self { first, last })
            }
            _ => Err("use an address like 192.168.1.50, or a range like 192.168.1.50-192.168.1.59"),
        }
    }
}

fn is_for_hosts(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(it) => matches!(it.octets()[0], 1..=126 | 128..=223) && !it.is_link_local(),
        IpAddr::V6(it) => matches!(it.segments()[0], 0x2000..0xfe00),
    }
}

impl View {
    /// The floating addresses as users have created them, in ascending order.
    pub fn floating(&self) -> &[AddressRange] {
        self.cluster.as_ref().map_or(&[], |it| &it.floating)
    }

    /// Whether `address` is a floating address.
    pub fn is_floating(&self, address: IpAddr) -> bool {
        self.floating().iter().any(|it| it.contains(address.to_canonical()))
    }

    /// The balancers whose ports answer at a floating address.
    pub fn balancers_on(&self, address: IpAddr) -> impl Iterator<Item = (ObjectId, &BalancerSpec)> {
        self.objects_with(Feature::Address(address))
            .filter_map(|it| Some((it.id, BalancerSpec::of(&it.spec)?)))
            .filter(move |(_, it)| it.address.is_some_and(|it| it == address))
    }

    /// Why the balancers of a sandboxed tenant may not use `address`; `None` if they may. At a single address, a
    /// balancer could intercept the published ports of others.
    pub fn floating_refusal(&self, tenant: &NamespaceSpec, address: Ipv4Addr) -> Option<String> {
        let single = AddressRange { first: address.into(), last: address.into() };
        let advice = if self.floating().contains(&single) {
            "it serves the whole cluster, and tenants get only addresses of ranges".to_owned()
        } else {
            tenant.subnet_refusal(Subnet::one(address))?
        };
        Some(format!("address {address} is not allowed: {advice}"))
    }

    /// Whether the balancers of a namespace may use `address`.
    pub fn allows_floating(&self, namespace: &Namespace, address: Ipv4Addr) -> bool {
        self.sandbox(namespace).is_none_or(|it| self.floating_refusal(it, address).is_none())
    }

    /// Why `range` cannot be added to the floating addresses; `None` if it can.
    pub fn floating_obstacle(&self, range: AddressRange) -> Option<String> {
        if range.first > range.last || range.first.is_ipv4() != range.last.is_ipv4() {
            return Some(format!("{range} is not an ascending range of one address family"));
        }
        let all = self.floating();
        if let Some(old) = all.iter().find(|it| it.first <= range.last && range.first <= it.last) {
            return Some(format!("floating address {old} already exists: see `swarm address ls`"));
        }
        if all.iter().chain([&range]).flat_map(|it| it.addresses()).nth(FLOATING_MAX).is_some() {
            return Some(format!("a cluster has at most {FLOATING_MAX} floating addresses"));
        }
        if let Some(special) = range.addresses().find(|it| !is_for_hosts(*it)) {
            return Some(format!(
                "{special} is reserved: use a free address in the LAN of the nodes"
            ));
        }
        self.nodes.values().find_map(|node| {
            let own = node.status.addr.parse::<core::net::SocketAddr>().ok()?.ip();
            let name = &node.description.hostname;
            range
                .contains(own)
                .then(|| format!("{own} is the address of node {name}: use a free address"))
        })
    }
}
