//! The Ethernet interfaces of the host with their addresses, and floating addresses on them.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use super::link::{Ethernet, Links};
use super::netlink::{Attributes, Request, attribute};

/// Kinds of messages, attributes and flags, from `rtnetlink.h` and `if_addr.h` in `include/uapi/linux`.
const LIST_LINKS: u16 = 18;
pub(super) const NEW_ADDRESS: u16 = 20;
const DELETE_ADDRESS: u16 = 21;
const LIST_ADDRESSES: u16 = 22;
const CREATE_OR_REPLACE: u16 = 0x500;
const ADDRESS: u16 = 1;
const LOCAL: u16 = 2;
const NAME: u16 = 3;
const LIFETIMES: u16 = 6;
const FLAGS: u16 = 8;
const NO_DAD: u32 = 0x02;
const NO_PREFIX_ROUTE: u32 = 0x200;
const DEPRECATED: u8 = 0x20;
const PERMANENT: u8 = 0x80;
/// The family and the prefix length of a single address.
const ONE_IPV4: [u8; 2] = [2, 32];
const ONE_IPV6: [u8; 2] = [10, 128];

/// An interface that uses ARP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostLink {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) ethernet: Ethernet,
    pub(crate) has_carrier: bool,
}

/// An address of the interface `index`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostAddress {
    pub(crate) index: u32,
    pub(crate) ip: IpAddr,
    pub(crate) prefix: u8,
    pub(crate) is_floating: bool,
}

/// Whether a `struct ifaddrmsg` describes a floating address: one without a subnet, which expires and is
/// deprecated. The kernel does not choose such an address as a source.
pub fn is_floating_address(message: &[u8]) -> bool {
    matches!(*message, [family, prefix, flags, ..]
        if [ONE_IPV4, ONE_IPV6].contains(&[family, prefix]) && flags & (DEPRECATED | PERMANENT) == DEPRECATED)
}

fn word(message: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*message.get(at..)?.first_chunk()?))
}

impl Links {
    pub(crate) fn ethernet_links(&mut self) -> io::Result<Vec<HostLink>> {
        let all =
            self.netlink.list(Request::new(LIST_LINKS, 0, &[0; 16], &Attributes::default()))?;
        let link = |message: &Vec<u8>| {
            let (attributes, flags) = (message.get(16..)?, word(message, 8)?.cast_signed());
            let uses_arp =
                message[2..4] == libc::ARPHRD_ETHER.to_ne_bytes() && flags & libc::IFF_NOARP == 0;
            let name = attribute(attributes, NAME).filter(|_| uses_arp)?;
            Some(HostLink {
                index: word(message, 4)?,
                name: String::from_utf8_lossy(name).trim_end_matches('\0').to_owned(),
                ethernet: attribute(attributes, ADDRESS)?.try_into().ok()?,
                has_carrier: flags & libc::IFF_RUNNING != 0,
            })
        };
        Ok(all.iter().filter_map(link).collect())
    }

    pub(crate) fn addresses(&mut self) -> io::Result<Vec<HostAddress>> {
        let all =
            self.netlink.list(Request::new(LIST_ADDRESSES, 0, &[0; 8], &Attributes::default()))?;
        let address = |message: &Vec<u8>| {
            let attributes = message.get(8..)?;
            let bytes = attribute(attributes, LOCAL).or_else(|| attribute(attributes, ADDRESS))?;
            let ip = match bytes.first_chunk::<16>() {
                Some(long) => IpAddr::from(*long),
                None => IpAddr::from(*bytes.first_chunk::<4>()?),
            };
            let is_floating = is_floating_address(message);
            Some(HostAddress { index: word(message, 4)?, ip, prefix: message[1], is_floating })
        };
        Ok(all.iter().filter_map(address).collect())
    }

    /// Adds or renews a floating address. Without a `lifetime`, removes it.
    pub(crate) fn set_floating(
        &mut self,
        index: u32,
        ip: IpAddr,
        lifetime: Option<Duration>,
    ) -> io::Result<()> {
        let (start, bytes, flags) = match ip {
            IpAddr::V4(it) => (ONE_IPV4, it.octets().to_vec(), 0),
            IpAddr::V6(it) => (ONE_IPV6, it.octets().to_vec(), NO_DAD | NO_PREFIX_ROUTE),
        };
        let header = [&start[..], &[0; 2], &index.to_ne_bytes()].concat();
        let mut attributes = Attributes::default();
        // With `ADDRESS`, a removal spares the same address with another prefix.
        attributes.bytes(LOCAL, &bytes).bytes(ADDRESS, &bytes);
        let Some(lifetime) = lifetime else {
            return self.netlink.one(Request::new(DELETE_ADDRESS, 0, &header, &attributes));
        };
        let times = [0, u32::try_from(lifetime.as_secs()).unwrap_or(1), 0, 0].map(u32::to_ne_bytes);
        attributes.bytes(LIFETIMES, times.as_flattened()).number(FLAGS, flags);
        self.netlink.one(Request::new(NEW_ADDRESS, CREATE_OR_REPLACE, &header, &attributes))
    }
}
