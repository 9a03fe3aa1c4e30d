//! IPv6 settings, addresses, neighbours and routes of one network namespace.

use std::fs;
use std::io;
use std::net::Ipv6Addr;

use super::family::Family;
use super::link::{Ethernet, Links, unless_missing};
use super::netlink::{Attributes, Request, attribute, number};
use super::route::PolicyRoute;
use crate::ipv6::Ipv6Subnet;

/// The directory of the settings of interfaces.
const SETTINGS: &str = "/proc/sys/net/ipv6/conf";
/// Kinds of messages and their flags, from `include/uapi/linux/rtnetlink.h`.
const NEW_ADDRESS: u16 = 20;
const DELETE_ADDRESS: u16 = 21;
const NEW_ROUTE: u16 = 24;
const DELETE_ROUTE: u16 = 25;
const LIST_ROUTES: u16 = 26;
const NEW_NEIGHBOUR: u16 = 28;
const DELETE_NEIGHBOUR: u16 = 29;
const CREATE_OR_REPLACE: u16 = 0x400 | 0x100;
const IPV6: u8 = 10;
/// The attributes of routes.
const TO: u16 = 1;
const INTERFACE: u16 = 4;
const VIA: u16 = 5;
const FROM: u16 = 7;
const TABLE: u16 = 15;
/// The main routing table, which is used unless a rule selects another table.
const MAIN: u32 = 254;
/// The protocol number that marks routes as added by this program. The program's IPv4 routes have the same number.
const OWN_PROTOCOL: u8 = 83;

/// A setting of an interface in the namespace of the calling thread; `None` if the kernel has no IPv6.
pub(crate) fn ipv6_setting(interface: &str, name: &str) -> Option<String> {
    let value = fs::read_to_string(format!("{SETTINGS}/{interface}/{name}"));
    Some(value.ok()?.trim().to_owned())
}

/// The names of the interfaces that have IPv6 settings, except `lo`.
pub(crate) fn ipv6_interfaces() -> io::Result<Vec<String>> {
    let names =
        fs::read_dir(SETTINGS)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.filter(|name| !["all", "default", "lo"].contains(&name.as_str())).collect())
}

/// Changes an IPv6 setting of an interface, unless the setting already has this value.
pub(crate) fn set_ipv6(interface: &str, name: &str, value: &str) -> io::Result<()> {
    if ipv6_setting(interface, name).as_deref() == Some(value) {
        return Ok(());
    }
    fs::write(format!("{SETTINGS}/{interface}/{name}"), value)
}

/// An IPv6 route in the main table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ipv6Route<'a> {
    pub(crate) to: Ipv6Subnet,
    pub(crate) interface: &'a str,
    /// The next hop, and the source address for packets that originate in this namespace. If the source address is
    /// unspecified, the kernel chooses it.
    pub(crate) via: Option<(Ipv6Addr, Ipv6Addr)>,
}

impl Links {
    /// Gives an interface an address that can be used at once, without duplicate address detection.
    pub(crate) fn add_ipv6_address(&mut self, name: &str, address: Ipv6Addr) -> io::Result<()> {
        self.change_ipv6_address(NEW_ADDRESS, CREATE_OR_REPLACE, name, address)
    }

    /// Removes an address from an interface, if the interface has it.
    pub(crate) fn remove_ipv6_address(&mut self, name: &str, address: Ipv6Addr) -> io::Result<()> {
        match self.change_ipv6_address(DELETE_ADDRESS, 0, name, address) {
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => Ok(()),
            done => done,
        }
    }

    fn change_ipv6_address(
        &mut self,
        kind: u16,
        flags: u16,
        name: &str,
        address: Ipv6Addr,
    ) -> io::Result<()> {
        const ADDRESS: u16 = 1;
        const NO_DETECTION: u8 = 2;
        let index = self.known_index(name)?.to_ne_bytes();
        let header = [&[IPV6, 128, NO_DETECTION, 0][..], &index].concat();
        let mut attributes = Attributes::default();
        attributes.bytes(ADDRESS, &address.octets());
        self.netlink.one(Request::new(kind, flags, &header, &attributes))
    }

    /// Adds a permanent neighbour, which needs no neighbour discovery.
    pub(crate) fn add_ipv6_neighbour(
        &mut self,
        name: &str,
        address: Ipv6Addr,
        ethernet: Ethernet,
    ) -> io::Result<()> {
        self.change_ipv6_neighbour((NEW_NEIGHBOUR, CREATE_OR_REPLACE), name, address, ethernet)
    }

    fn change_ipv6_neighbour(
        &mut self,
        (kind, flags): (u16, u16),
        name: &str,
        address: Ipv6Addr,
        ethernet: Ethernet,
    ) -> io::Result<()> {
        const PERMANENT: u16 = 0x80;
        let index = self.known_index(name)?.to_ne_bytes();
        let header = [&[IPV6, 0, 0, 0][..], &index, &PERMANENT.to_ne_bytes(), &[0, 0]].concat();
        let mut attributes = Attributes::default();
        attributes.bytes(1, &address.octets()).bytes(2, &ethernet);
        self.netlink.one(Request::new(kind, flags, &header, &attributes))
    }

    /// Adds a route, or replaces the existing route to the same subnet.
    pub(crate) fn add_ipv6_route(&mut self, route: &Ipv6Route<'_>) -> io::Result<()> {
        self.change_ipv6_route((NEW_ROUTE, CREATE_OR_REPLACE), route, MAIN)
    }

    /// Removes a route, if there is one.
    pub(crate) fn remove_ipv6_route(&mut self, route: &Ipv6Route<'_>) -> io::Result<()> {
        unless_missing(self.change_ipv6_route((DELETE_ROUTE, 0), route, MAIN))
    }

    /// Like [`Self::add_policy_route`] for IPv6. The next hop is the link-local address whose last four bytes are
    /// the IPv4 address `policy.hop`.
    pub(crate) fn add_ipv6_policy_route(&mut self, policy: &PolicyRoute<'_>) -> io::Result<()> {
        let (hop, route) = default_route(policy);
        self.add_ipv6_neighbour(policy.interface, hop, policy.ethernet)?;
        self.change_ipv6_route((NEW_ROUTE, CREATE_OR_REPLACE), &route, policy.mark)?;
        self.add_rule(Family::Ipv6, policy.mark)
    }

    /// Removes an IPv6 policy route. Parts that are already missing are ignored.
    pub(crate) fn remove_ipv6_policy_route(&mut self, policy: &PolicyRoute<'_>) -> io::Result<()> {
        let ((hop, route), PolicyRoute { mark, interface, ethernet, .. }) =
            (default_route(policy), *policy);
        unless_missing(self.change_ipv6_route((DELETE_ROUTE, 0), &route, mark))?;
        unless_missing(self.change_ipv6_neighbour(
            (DELETE_NEIGHBOUR, 0),
            interface,
            hop,
            ethernet,
        ))?;
        self.remove_rule(Family::Ipv6, mark)
    }

    /// The subnets that this program has routed to the interface with this index.
    pub(crate) fn ipv6_routes(&mut self, interface: u32) -> io::Result<Vec<Ipv6Subnet>> {
        let header = [IPV6, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let all =
            self.netlink.list(Request::new(LIST_ROUTES, 0, &header, &Attributes::default()))?;
        let own = |message: &Vec<u8>| {
            let (header, attributes) = message.split_first_chunk::<12>()?;
            let first = <[u8; 16]>::try_from(attribute(attributes, TO)?).ok()?.into();
            let is_own = header[5] == OWN_PROTOCOL && number(attributes, INTERFACE)? == interface;
            is_own.then_some(Ipv6Subnet { first, length: header[1] })
        };
        Ok(all.iter().filter_map(own).collect())
    }

    fn change_ipv6_route(
        &mut self,
        (kind, flags): (u16, u16),
        route: &Ipv6Route<'_>,
        table: u32,
    ) -> io::Result<()> {
        const UNICAST: u8 = 1;
        let Ipv6Route { to, interface, via } = *route;
        let header = [IPV6, to.length, 0, 0, 0, OWN_PROTOCOL, 0, UNICAST, 0, 0, 0, 0];
        let mut attributes = Attributes::default();
        attributes.bytes(TO, &to.first.octets()).number(INTERFACE, self.known_index(interface)?);
        attributes.number(TABLE, table);
        if let Some((hop, from)) = via {
            attributes.bytes(VIA, &hop.octets()).bytes(FROM, &from.octets());
        }
        self.netlink.one(Request::new(kind, flags, &header, &attributes))
    }
}

/// Returns the IPv6 next hop of a policy route, and the default route through that hop. The policy's routing table
/// has no other route.
fn default_route<'a>(policy: &PolicyRoute<'a>) -> (Ipv6Addr, Ipv6Route<'a>) {
    let hop = Ipv6Addr::from(0xfe80_u128 << 112 | u128::from(u32::from(policy.hop)));
    let via = Some((hop, Ipv6Addr::UNSPECIFIED));
    (hop, Ipv6Route { to: Ipv6Subnet::ALL, interface: policy.interface, via })
}
