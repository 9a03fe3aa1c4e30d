//! Free ports of this machine, for tasks that publish a port without a number.
//!
//! The agent decides which port a task gets.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::RangeInclusive;

use swarm_model::port::{HostPort, Protocol};

/// The default range for tasks. It ends where the kernel's default range for outgoing connections begins.
pub(crate) const USUAL: RangeInclusive<u16> = 30_000..=32_767;
/// The kernel's range for outgoing connections.
const OUTGOING: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// The lowest port for tasks. Lower ports often belong to well-known services.
const LOWEST: u16 = 10_000;

/// The ports for tasks. Outgoing connections do not use these ports, so a task's port is still free when the task
/// starts again.
pub(crate) fn range() -> RangeInclusive<u16> {
    let outgoing = std::fs::read_to_string(OUTGOING).unwrap_or_default();
    let mut ends = outgoing.split_whitespace().map(str::parse);
    match (ends.next(), ends.next()) {
        (Some(Ok(first)), Some(Ok(last))) => beside(first, last),
        _unknown => USUAL,
    }
}

/// Chooses the ports for tasks; `first..=last` is the range of outgoing connections. If the default range overlaps
/// with the outgoing range, returns a range of the same size directly above or below the outgoing range. If there
/// is no room on either side, returns the default range anyway. An outgoing connection may then take a task's
/// port, and the task gets another port.
fn beside(first: u16, last: u16) -> RangeInclusive<u16> {
    let (start, end) = USUAL.into_inner();
    let more = end - start;
    if last < start || first > end {
        start..=end
    } else if last < u16::MAX - more {
        last + 1..=last + 1 + more
    } else if first > LOWEST + more {
        first - 1 - more..=first - 1
    } else {
        start..=end
    }
}

/// Whether a program could listen on `port` now, at any address.
pub(crate) fn can_listen(port: HostPort) -> bool {
    let addresses = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    addresses.into_iter().all(|ip| {
        let at = SocketAddr::new(ip, port.number);
        let tried = match port.protocol {
            Protocol::Tcp => TcpListener::bind(at).map(drop),
            Protocol::Udp => UdpSocket::bind(at).map(drop),
        };
        // Other errors say nothing about the port: the machine may have no IPv6, for example.
        tried.map_or_else(|error| error.kind() != ErrorKind::AddrInUse, |()| true)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_outgoing_connections_are_left_alone() {
        assert_eq!(beside(32_768, 60_999), USUAL);
        assert_eq!(beside(10_000, 20_000), USUAL);
        assert_eq!(beside(15_000, 61_000), 61_001..=63_768);
        assert_eq!(beside(32_767, 65_535), 29_999..=32_766);
        assert_eq!(beside(1024, 65_535), USUAL, "no other range is large enough");
    }

    #[test]
    fn a_port_is_taken_while_a_program_listens_there_at_any_address() {
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let tcp = TcpListener::bind(local).expect("there is a free port");
        let number = tcp.local_addr().expect("the socket is bound").port();
        let port = |protocol| HostPort { number, protocol };
        assert!(!can_listen(port(Protocol::Tcp)));
        drop(tcp);
        assert!(can_listen(port(Protocol::Tcp)));
        let udp = UdpSocket::bind((Ipv6Addr::LOCALHOST, number))
            .or_else(|_no_ipv6| UdpSocket::bind((Ipv4Addr::LOCALHOST, number)));
        let udp = udp.expect("the port is free for UDP");
        assert!(!can_listen(port(Protocol::Udp)));
        drop(udp);
        assert!(can_listen(port(Protocol::Udp)));
    }
}
