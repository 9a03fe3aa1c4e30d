//! Probes and announces addresses in a LAN, with ARP (RFC 5227) and neighbour discovery (RFC 4861).
#![expect(unsafe_code, reason = "rustix has no addresses for packet sockets")]

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};

use rustix::net::addr::SocketAddrLen;
use rustix::net::sockopt::{set_ipv6_multicast_loop, set_socket_recv_buffer_size_force};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketAddrAny, SocketFlags, SocketType, eth, ipproto,
    recv, sendto, socket_with,
};

use super::host_addresses::HostLink;
use super::link::Ethernet;

/// The start of an ARP packet for Ethernet and IPv4.
const ARP: [u8; 6] = [0, 1, 8, 0, 6, 4];
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The flag of an advertisement that replaces a cached MAC address.
const OVERRIDE: u8 = 0x20;
/// Maximum number of packets that one call reads from a socket, so that a flood delays nothing else.
const PACKETS_MAX: usize = 1024;

/// A socket for one address family, on all interfaces.
#[derive(Debug)]
pub(crate) struct Discovery {
    socket: OwnedFd,
    pub(crate) is_ipv4: bool,
}

impl Discovery {
    pub(crate) fn open(is_ipv4: bool) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = if is_ipv4 {
            socket_with(AddressFamily::PACKET, SocketType::DGRAM, flags, Some(eth::ARP))?
        } else {
            let socket =
                socket_with(AddressFamily::INET6, SocketType::RAW, flags, Some(ipproto::ICMPV6))?;
            set_ipv6_multicast_loop(&socket, false)?;
            let (level, name, hops) = (libc::IPPROTO_IPV6, libc::IPV6_MULTICAST_HOPS, 255_i32);
            // SAFETY: the pointer and the length are those of `hops`, which outlives the call.
            if unsafe {
                libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const hops).cast(), 4)
            } != 0
            {
                return Err(io::Error::last_os_error());
            }
            socket
        };
        // The answers for a whole range arrive at once.
        set_socket_recv_buffer_size_force(&socket, 1 << 20).ok();
        Ok(Self { socket, is_ipv4 })
    }

    pub(crate) fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Asks who has `address`. This changes no cache entry for it.
    pub(crate) fn probe(&self, link: &HostLink, address: IpAddr) -> io::Result<()> {
        match address {
            IpAddr::V4(it) => self.request(link, Ipv4Addr::UNSPECIFIED, it),
            IpAddr::V6(it) => {
                let [.., high, low] = it.segments();
                let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, high | 0xff00, low);
                self.multicast(link, group, [SOLICITATION, 0, 1], it)
            }
        }
    }

    /// Tells all machines that `link` has `address`.
    pub(crate) fn announce(&self, link: &HostLink, address: IpAddr) -> io::Result<()> {
        const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
        match address {
            IpAddr::V4(it) => self.request(link, it, it),
            IpAddr::V6(it) => self.multicast(link, ALL_NODES, [ADVERTISEMENT, OVERRIDE, 2], it),
        }
    }

    fn request(&self, link: &HostLink, sender: Ipv4Addr, target: Ipv4Addr) -> io::Result<()> {
        const LENGTH: SocketAddrLen = 20;
        const { assert!(size_of::<libc::sockaddr_ll>() == LENGTH as usize) };
        let packet =
            [&ARP[..], &[0, 1], &link.ethernet, &sender.octets(), &[0; 6], &target.octets()]
                .concat();
        let everyone = libc::sockaddr_ll {
            sll_family: AddressFamily::PACKET.as_raw(),
            sll_protocol: 0x0806_u16.to_be(),
            sll_ifindex: link.index.cast_signed(),
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 6,
            sll_addr: [0xff; 8],
        };
        // SAFETY: the pointer and the length are those of an initialised socket address, which is copied.
        let everyone = unsafe { SocketAddrAny::read((&raw const everyone).cast(), LENGTH) };
        sendto(&self.socket, &packet, SendFlags::empty(), &everyone)?;
        Ok(())
    }

    /// `option` is the kind of the option that has the MAC address. The kernel fills in the checksum.
    fn multicast(
        &self,
        link: &HostLink,
        group: Ipv6Addr,
        [kind, flags, option]: [u8; 3],
        target: Ipv6Addr,
    ) -> io::Result<()> {
        let start = [kind, 0, 0, 0, flags, 0, 0, 0];
        let packet = [&start[..], &target.octets(), &[option, 1], &link.ethernet].concat();
        sendto(
            &self.socket,
            &packet,
            SendFlags::empty(),
            &SocketAddrV6::new(group, 0, 0, link.index),
        )?;
        Ok(())
    }

    /// The addresses that machines have called their own since the last call. Never waits.
    pub(crate) fn users(&self) -> impl Iterator<Item = (IpAddr, Ethernet)> {
        let next = move || {
            let mut packet = [0; 64];
            let (length, _) = recv(&self.socket, &mut packet[..], RecvFlags::empty()).ok()?;
            Some(self.user(&packet[..length]))
        };
        std::iter::from_fn(next).take(PACKETS_MAX).flatten()
    }

    fn user(&self, packet: &[u8]) -> Option<(IpAddr, Ethernet)> {
        let (start, rest) = packet.split_first_chunk::<8>()?;
        if self.is_ipv4 {
            let (ethernet, rest) =
                rest.split_first_chunk::<6>().filter(|_| start.starts_with(&ARP))?;
            return Some((IpAddr::from(*rest.first_chunk::<4>()?), *ethernet));
        }
        let (target, options) =
            rest.split_first_chunk::<16>().filter(|_| start[0] == ADVERTISEMENT)?;
        Some((IpAddr::from(*target), *options.strip_prefix(&[2, 1])?.first_chunk()?))
    }
}
