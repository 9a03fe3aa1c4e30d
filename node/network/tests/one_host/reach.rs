//! What containers can reach outside their networks.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use swarm_model::container::{GATEWAY_ADDRESS, NODE_ADDRESS};

use super::PATIENCE;
use super::host::{FRAMES, Host, MESH};
use super::machine::{HOST, Machine, OTHER, UNKNOWN};

const ANY: Ipv4Addr = Ipv4Addr::UNSPECIFIED;
/// The port of a program that is not in a container.
const PROGRAM: u16 = 99;
/// After this time, a datagram is sent again, because the kernel does not report every refused datagram.
const AGAIN: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// A socket that receives datagrams.
fn server(address: Ipv4Addr, port: u16) -> UdpSocket {
    let socket = UdpSocket::bind((address, port)).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}

fn client() -> UdpSocket {
    UdpSocket::bind((ANY, 0)).unwrap()
}

/// Sends a datagram with the byte `number` from `client` to the address `to`. Returns true if `server` receives
/// it, and false if `client` gets the error "host unreachable". Panics in any other case.
fn arrives(client: &UdpSocket, to: (Ipv4Addr, u16), server: &UdpSocket, number: u8) -> bool {
    client.connect(to).unwrap();
    let began = Instant::now();
    let mut received = [0; 8];
    while began.elapsed() < PATIENCE {
        let refused = match client.send(&[number]) {
            Ok(_) => {
                let ready = PollFlags::IN | PollFlags::ERR;
                let mut both = [PollFd::new(server, ready), PollFd::new(client, ready)];
                poll(&mut both, Some(&AGAIN)).unwrap();
                client.take_error().unwrap()
            }
            Err(error) => Some(error),
        };
        if let Some(error) = refused {
            assert_eq!(error.kind(), ErrorKind::HostUnreachable, "{to:?}");
            return false;
        }
        // Repeated datagrams from earlier checks may still be queued.
        while let Ok(length) = server.recv(&mut received) {
            if received[..length] == [number] {
                return true;
            }
        }
    }
    panic!("{to:?}: the datagram is lost");
}

#[test(needs(NETWORKS, MACHINES))]
fn containers_reach_their_node_and_other_machines_unless_their_networks_are_internal() {
    let host = Host::new("r");
    let machine = Machine::beside(&host);
    let program = host.within(|| server(ANY, PROGRAM));
    let other_program = machine.within(|| server(ANY, PROGRAM));
    let (container, internal) = (host.container(&[]), host.internal_container());
    let cases = [(NODE_ADDRESS, &program), (HOST, &program), (OTHER, &other_program)];
    for (number, (address, server)) in (0..).zip(cases) {
        let to = (address, PROGRAM);
        assert!(arrives(&container.within(client), to, server, number), "{to:?}");
        assert!(!arrives(&internal.within(client), to, server, number + 100), "{to:?}");
    }
    let gateway = (GATEWAY_ADDRESS, PROGRAM);
    assert!(arrives(&container.within(client), gateway, &program, 50));
    // For an internal container, the address stays that of the router, on which nothing listens.
    let refused = internal.within(client);
    refused.connect(gateway).unwrap();
    refused.set_read_timeout(Some(PATIENCE)).unwrap();
    refused.send(&[51]).unwrap();
    assert_eq!(refused.recv(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[test(needs(NETWORKS, MACHINES))]
fn only_nodes_reach_the_ports_of_nodes() {
    let host = Host::new("n");
    let machine = Machine::beside(&host);
    // The test can bind the data plane's port `FRAMES` on `HOST`, because the data plane listens on a different
    // address.
    let [mesh, frames] = host.within(|| [server(ANY, MESH), server(HOST, FRAMES)]);
    let [other_mesh, other_frames] = machine.within(|| [MESH, FRAMES].map(|it| server(ANY, it)));
    let container = host.container(&[]);
    for (number, (address, port, server)) in (0..).zip([
        (NODE_ADDRESS, MESH, &mesh),
        (GATEWAY_ADDRESS, MESH, &mesh),
        (HOST, MESH, &mesh),
        (HOST, FRAMES, &frames),
        (OTHER, MESH, &other_mesh),
        (OTHER, FRAMES, &other_frames),
    ]) {
        let to = (address, port);
        assert!(!arrives(&container.within(client), to, server, number), "{to:?}");
        let node = if address == OTHER { host.within(client) } else { machine.within(client) };
        // Another node cannot reach this host at a link-local address.
        let is_shared = !address.is_link_local();
        assert!(
            !is_shared || arrives(&node, to, server, number + 100),
            "a node should reach {to:?}"
        );
    }
    // The port is not blocked on an address that belongs to no node, because another program may use it there.
    assert!(arrives(&container.within(client), (UNKNOWN, MESH), &other_mesh, 200));
}
