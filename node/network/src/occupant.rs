//! Finds the program that keeps this node from publishing a port, before the port is published.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4};

use swarm_model::port::{HostPort, Protocol};

use crate::control::TakenPort;
use crate::kernel::{Family, Reservation, listeners, owner};
use crate::plane::NAME;
use swarm_file::system_text::process_name;

/// The part of a node that opens published ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Publisher {
    /// The data plane, which needs a port on all IPv4 addresses.
    DataPlane,
    /// The calling process, which needs a TCP port on this address.
    Proxy(Ipv4Addr),
}

/// The program that listens on `port`, if `publisher` cannot open the port because of that program. Blocking.
///
/// Publishers do not count as such programs. They keep a port for a moment after its service was removed, and
/// several nodes can share a machine.
pub fn occupant(publisher: Publisher, port: HostPort) -> Option<TakenPort> {
    occupant_at(publisher, Ipv4Addr::UNSPECIFIED, port)
}

/// Like [`occupant`], for a port that the data plane opens only on `address`.
pub fn occupant_at(publisher: Publisher, address: Ipv4Addr, port: HostPort) -> Option<TakenPort> {
    let HostPort { number, protocol } = port;
    let (address, own_name) = match publisher {
        Publisher::DataPlane => (address, NAME.to_string_lossy().into_owned()),
        Publisher::Proxy(_) if protocol == Protocol::Udp => return None,
        Publisher::Proxy(address) => (address, process_name(std::process::id())?),
    };
    let at = SocketAddrV4::new(address, number);
    let is_in_use = || {
        Reservation::at(protocol, at.into())
            .is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    };
    if !is_in_use() {
        return None;
    }
    // A TCP port can be in use without a listener: as a reservation, or as the source of a connection.
    let sockets = listeners(Family::Ipv4, protocol, at);
    if sockets.is_empty() {
        return None;
    }
    let (program, process) = owner(&sockets).unzip();
    // Check the port again, because its socket may have been closed during the search.
    let is_taken = program.as_ref() != Some(&own_name) && is_in_use();
    is_taken.then_some(TakenPort { protocol, port: number, program, process })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_program_that_listens_occupies_its_port() {
        let tcp = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let udp = UdpSocket::bind("127.0.0.1:0").expect("there is a free port");
        for (protocol, at) in [(Protocol::Tcp, tcp.local_addr()), (Protocol::Udp, udp.local_addr())]
        {
            let port = HostPort { number: at.expect("the socket is bound").port(), protocol };
            let taken = occupant(Publisher::DataPlane, port).expect("the port is taken");
            assert_eq!(taken.program, process_name(std::process::id()));
            assert!(taken.process.is_some());
        }
    }

    #[test]
    fn the_sockets_of_publishers_occupy_no_port() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let number = listener.local_addr().expect("the listener is bound").port();
        let port = HostPort { number, protocol: Protocol::Tcp };
        assert!(occupant(Publisher::Proxy(Ipv4Addr::LOCALHOST), port).is_none());
        drop(listener);
        let _reservation = Reservation::new(Family::Ipv4, Protocol::Tcp, number);
        assert!(occupant(Publisher::DataPlane, port).is_none());
    }

    #[test]
    fn a_listener_on_one_address_leaves_the_other_addresses_free() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let number = listener.local_addr().expect("the listener is bound").port();
        let is_found = |last| {
            let at = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, last), number);
            !listeners(Family::Ipv4, Protocol::Tcp, at).is_empty()
        };
        assert_eq!([1, 2].map(is_found), [true, false]);
    }
}
