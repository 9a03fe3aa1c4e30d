//! Reads the IP addresses of this machine's network interfaces over netlink. Also finds the source address that
//! this machine uses to reach a peer.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, recv, send, socket};

/// One address of one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface's name.
    pub interface: String,
    /// The address.
    pub ip: IpAddr,
    /// Number of bits in the network prefix.
    pub prefix: u8,
    /// Whether the address has global scope, as opposed to host or link scope.
    pub is_global: bool,
}

impl InterfaceAddress {
    /// The broadcast address of the network segment; only for IPv4.
    pub fn broadcast(&self) -> Option<Ipv4Addr> {
        let IpAddr::V4(ip) = self.ip else { return None };
        // A network with one or two addresses has no broadcast address.
        let hosts = u32::MAX.checked_shr(self.prefix.into()).filter(|hosts| *hosts > 1)?;
        (self.is_global && !ip.is_loopback()).then(|| Ipv4Addr::from(u32::from(ip) | hosts))
    }
}

// Constants from linux/netlink.h, linux/rtnetlink.h and linux/if_addr.h.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const RTM_NEWADDR: u16 = 20;
const RTM_GETADDR: u16 = 22;
const NLM_F_REQUEST_DUMP: u16 = 0x301;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const SCOPE_UNIVERSE: u8 = 0;
/// Size of a netlink message's header.
const HEADER: usize = 16;
/// Size of `struct ifaddrmsg` after the header.
const IFADDRMSG: usize = 8;
/// Buffer size, larger than any datagram of the kernel's response.
const PART: usize = 64 * 1024;

/// All addresses of all interfaces.
///
/// # Errors
/// The system's error.
pub fn list() -> io::Result<Vec<InterfaceAddress>> {
    list_with(interface_name)
}

/// All addresses of this machine, without the names of their interfaces.
pub(crate) fn addresses() -> io::Result<Vec<IpAddr>> {
    Ok(list_with(|_| Some(String::new()))?.into_iter().map(|it| it.ip).collect())
}

/// Like [`addresses`], with the length of each network's prefix.
pub(crate) fn prefixes() -> io::Result<Vec<(IpAddr, u8)>> {
    Ok(list_with(|_| Some(String::new()))?.into_iter().map(|it| (it.ip, it.prefix)).collect())
}

fn list_with(name: fn(u32) -> Option<String>) -> io::Result<Vec<InterfaceAddress>> {
    let route = socket(AddressFamily::NETLINK, SocketType::RAW, None)?; // protocol 0 is NETLINK_ROUTE
    send(&route, &request(), SendFlags::empty())?;
    let mut addresses = Vec::new();
    let mut part = vec![0u8; PART];
    loop {
        let (length, _) = recv(&route, &mut part[..], RecvFlags::empty())?;
        let datagram = part.get(..length).unwrap_or(&part);
        if read_part(datagram, name, &mut addresses)? {
            return Ok(addresses);
        }
    }
}

/// This machine's source address for packets to `peer`; sends nothing.
pub fn source_towards(peer: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// A request for all addresses of all families.
fn request() -> Vec<u8> {
    let length = u32::try_from(HEADER + IFADDRMSG).unwrap_or_default();
    let mut message = Vec::with_capacity(HEADER + IFADDRMSG);
    message.extend(length.to_ne_bytes());
    message.extend(RTM_GETADDR.to_ne_bytes());
    message.extend(NLM_F_REQUEST_DUMP.to_ne_bytes());
    message.extend([0; 8 + IFADDRMSG]);
    message
}

/// The name of an interface by its index.
fn interface_name(index: u32) -> Option<String> {
    let any = socket(AddressFamily::INET, SocketType::DGRAM, None).ok()?;
    rustix::net::netdevice::index_to_name(&any, index).ok()
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..at + 2)?.try_into().ok().map(u16::from_ne_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..at + 4)?.try_into().ok().map(u32::from_ne_bytes)
}

/// Reads one datagram of the response; true if it was the last datagram.
fn read_part(
    mut rest: &[u8],
    name: impl Fn(u32) -> Option<String>,
    addresses: &mut Vec<InterfaceAddress>,
) -> io::Result<bool> {
    let cut = || io::Error::new(io::ErrorKind::InvalidData, "a netlink message is cut off");
    while !rest.is_empty() {
        let length = u32_at(rest, 0).and_then(|length| usize::try_from(length).ok());
        let kind = u16_at(rest, 4).ok_or_else(cut)?;
        let message = length
            .filter(|length| *length >= HEADER)
            .and_then(|length| rest.get(..length))
            .ok_or_else(cut)?;
        match kind {
            NLMSG_DONE => return Ok(true),
            NLMSG_ERROR => {
                let code = u32_at(message, HEADER).unwrap_or_default().cast_signed();
                return Err(io::Error::from_raw_os_error(-code));
            }
            // A floating address can move at any time, so it never counts as an address of this machine.
            RTM_NEWADDR if swarm_network::floating::is_floating_address(&message[HEADER..]) => {}
            RTM_NEWADDR => addresses.extend(read_address(&message[HEADER..], &name)),
            _ => {}
        }
        rest = rest.get(message.len().next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// Parses `struct ifaddrmsg` and its attributes.
fn read_address(message: &[u8], name: impl Fn(u32) -> Option<String>) -> Option<InterfaceAddress> {
    let (prefix, is_global) = (*message.get(1)?, *message.get(3)? == SCOPE_UNIVERSE);
    let index = u32_at(message, 4)?;
    let mut attributes = message.get(IFADDRMSG..)?;
    let (mut address, mut local) = (None, None);
    while let Some(length) = u16_at(attributes, 0).map(usize::from) {
        let kind = u16_at(attributes, 2)?;
        let value = attributes.get(4..length)?;
        match kind {
            IFA_ADDRESS => address = read_ip(value),
            IFA_LOCAL => local = read_ip(value),
            _ => {}
        }
        attributes = attributes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    // On point-to-point links IFA_ADDRESS is the address of the other end.
    Some(InterfaceAddress { interface: name(index)?, ip: local.or(address)?, prefix, is_global })
}

fn read_ip(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(bytes) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(bytes).into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(|bytes| Ipv6Addr::from(bytes).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn this_machine_has_its_loopback_address() {
        let addresses = list().expect("the kernel answers");
        let loopback = IpAddr::from([127, 0, 0, 1]);
        let found = addresses.iter().find(|address| address.ip == loopback);
        assert_eq!(found.map(|address| address.interface.as_str()), Some("lo"), "{addresses:?}");
    }

    #[test]
    fn the_source_address_for_loopback_is_loopback() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 2377));
        assert_eq!(source_towards(peer), Some(IpAddr::from([127, 0, 0, 1])));
    }

    #[test]
    fn addresses_are_read_from_a_message() {
        let mut message = Vec::new();
        message.extend(36u32.to_ne_bytes());
        message.extend(RTM_NEWADDR.to_ne_bytes());
        message.extend([0; 10]);
        message.extend([2, 24, 0, SCOPE_UNIVERSE]);
        message.extend(7u32.to_ne_bytes());
        message.extend(8u16.to_ne_bytes());
        message.extend(IFA_ADDRESS.to_ne_bytes());
        message.extend([10, 0, 0, 9]);
        assert_eq!(message.len(), 32);
        let length = u32::try_from(message.len()).expect("is short");
        message[..4].copy_from_slice(&length.to_ne_bytes());
        let mut addresses = Vec::new();
        let last = read_part(&message, |index| Some(format!("eth{index}")), &mut addresses);
        assert!(!last.expect("is well-formed"));
        assert_eq!(addresses[0].interface, "eth7");
        assert_eq!(addresses[0].ip, IpAddr::from([10, 0, 0, 9]));
        assert!(addresses[0].is_global && addresses[0].prefix == 24);
        let all = addresses[0].broadcast();
        assert_eq!(all, Some(Ipv4Addr::new(10, 0, 0, 255)));
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes: Vec<u8>) {
            let _either = read_part(&bytes, |_| Some(String::new()), &mut Vec::new());
        }
    }
}
