//! Reserves ports of this host, and finds the program that uses a port.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;

use rustix::net::sockopt::{set_ipv6_v6only, set_socket_recv_buffer_size, set_socket_reuseaddr};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};
use swarm_file::system_text::process_name;
use swarm_model::port::Protocol;

use super::family::Family;

/// A port that no program can bind while this value exists. Nothing listens on the port.
#[derive(Debug)]
pub(crate) struct Reservation {
    _socket: OwnedFd,
}

impl Reservation {
    /// Reserves a port on all addresses of a family.
    ///
    /// # Errors
    /// [`io::ErrorKind::AddrInUse`] if a program already uses the port.
    pub(crate) fn new(family: Family, protocol: Protocol, port: u16) -> io::Result<Self> {
        let any: IpAddr = match family {
            Family::Ipv4 | Family::Device => Ipv4Addr::UNSPECIFIED.into(),
            Family::Ipv6 => Ipv6Addr::UNSPECIFIED.into(),
        };
        Self::at(protocol, SocketAddr::new(any, port))
    }

    /// Reserves a port on one address, or on all addresses of a family if the address is unspecified.
    ///
    /// # Errors
    /// [`io::ErrorKind::AddrInUse`] if a program already uses the port.
    pub(crate) fn at(protocol: Protocol, address: SocketAddr) -> io::Result<Self> {
        let kind = match protocol {
            Protocol::Tcp => SocketType::STREAM,
            Protocol::Udp => SocketType::DGRAM,
        };
        let domain = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
        let socket = socket_with(domain, kind, SocketFlags::CLOEXEC, None)?;
        if address.is_ipv6() {
            set_ipv6_v6only(&socket, true)?;
        }
        // With `SO_REUSEADDR`, connections in TIME_WAIT do not prevent the bind. The option is turned off
        // afterwards, so that no other program can share the port.
        set_socket_reuseaddr(&socket, protocol == Protocol::Tcp)?;
        bind(&socket, &address)?;
        set_socket_reuseaddr(&socket, false)?;
        // The socket is never read, so keep its receive buffer minimal.
        set_socket_recv_buffer_size(&socket, 0)?;
        Ok(Self { _socket: socket })
    }
}

/// The name and the id of the process that uses a port; `None` if the process cannot be found.
pub(crate) fn holder(family: Family, protocol: Protocol, port: u16) -> Option<(String, u32)> {
    owner(&listeners(family, protocol, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port)))
}

/// The sockets that listen at `at`. The unspecified address stands for all addresses of `family`.
pub(crate) fn listeners(family: Family, protocol: Protocol, at: SocketAddrV4) -> BTreeSet<String> {
    let tables = match protocol {
        Protocol::Tcp => ["tcp", "tcp6"],
        Protocol::Udp => ["udp", "udp6"],
    };
    // An IPv6 socket can also occupy the IPv4 port.
    let tables = tables.into_iter().skip(usize::from(family == Family::Ipv6));
    let read = |table| fs::read_to_string(format!("/proc/thread-self/net/{table}"));
    let read = tables.filter_map(|table| read(table).ok());
    read.flat_map(|table| sockets(&table, protocol, at)).collect()
}

/// The name and the id of a process that has one of `sockets` open. Without root, only the processes of the same
/// user can be found.
pub(crate) fn owner(sockets: &BTreeSet<String>) -> Option<(String, u32)> {
    let processes = fs::read_dir("/proc").ok()?.filter_map(Result::ok);
    let mut ids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let id = ids.find(|id| {
        let files = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten();
        let mut targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        targets.any(|target| target.to_str().is_some_and(|target| sockets.contains(target)))
    })?;
    Some((process_name(id)?, id))
}

/// Finds the sockets on a port in a table from `/proc/net`. Each socket is formatted like the target of a link in
/// `/proc/PID/fd`.
fn sockets(table: &str, protocol: Protocol, at: SocketAddrV4) -> Vec<String> {
    const LISTENS: &str = "0A";
    // The tables have addresses in the machine's byte order. An IPv6 socket shows an IPv4 address at the end.
    let wanted = format!("{:08X}", u32::from_ne_bytes(at.ip().octets()));
    let covers = |address: &str| {
        at.ip().is_unspecified()
            || address.ends_with(&wanted)
            || address.bytes().all(|it| it == b'0')
    };
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (address, number) = fields.get(1)?.rsplit_once(':')?;
        let is_open = protocol == Protocol::Udp || *fields.get(3)? == LISTENS;
        let is_here = u16::from_str_radix(number, 16) == Ok(at.port()) && covers(address);
        (is_open && is_here).then(|| Some(format!("socket:[{}]", fields.get(9)?)))?
    };
    table.lines().filter_map(socket).collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_port_is_reserved_or_belongs_to_a_program() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let port = listener.local_addr().expect("the listener is bound").port();
        let refused = Reservation::new(Family::Ipv4, Protocol::Tcp, port).expect_err("port in use");
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
        let (_, process) =
            holder(Family::Ipv4, Protocol::Tcp, port).expect("the port has a holder");
        assert_eq!(process, std::process::id());
        assert_eq!(holder(Family::Ipv4, Protocol::Udp, port), None);
        drop(listener);
        let reservation =
            Reservation::new(Family::Ipv4, Protocol::Tcp, port).expect("the port is free");
        assert!(TcpListener::bind(("127.0.0.1", port)).is_err(), "the port is reserved");
        drop(reservation);
        assert!(TcpListener::bind(("127.0.0.1", port)).is_ok());
    }
}
