//! Tests that frames between two hosts cannot be read, changed or replayed.

use std::net::UdpSocket;

use crate::hosts::{Plan, exchange_keys, two_hosts};
use crate::sockets::{Place, ip, receives};

const SECRET: &str = "the password of the database is swordfish";
/// The number of bytes that a frame adds to the payload of a container's UDP datagram: the frame's overhead, and
/// the IP and UDP headers.
const HEADERS: usize = 32 + 28;

/// Waits for the frame that carries a datagram with this text. The frame is recognized by its length, which
/// differs from the length of the frames that probe the path between the hosts.
fn capture(wire: &UdpSocket, text: &str) -> Vec<u8> {
    let mut frame = [0; 9000];
    loop {
        let length = wire.recv(&mut frame).unwrap();
        let words = ["password".as_bytes(), &[10, 77, 0, 1, 10, 77, 0, 3]];
        assert!(!frame[..length].windows(8).any(|part| words.contains(&part)));
        if length == HEADERS + text.len() {
            return frame[..length].to_vec();
        }
    }
}

#[test(needs(SITE))]
fn frames_show_nothing_and_changed_or_repeated_ones_have_no_effect() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let plan = Plan::new();
    // The test relays the frames of the first host. The frames of the second host are lost.
    let wire = Place::named(&b.name).socket("10.99.0.2:7000");
    let mut of_a = plan.topology(&a, &b, &[]);
    of_a.peers.insert(b.node, wire.local_addr().unwrap());
    a.set(of_a);
    let mut of_b = plan.topology(&b, &a, &[]);
    of_b.peers.insert(a.node, "10.99.0.1:9".parse().unwrap());
    b.set(of_b);
    exchange_keys([&a, &b]);
    let client = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:0");
    let server = Place::container(&mut b, plan.tasks[2]).socket("0.0.0.0:80");
    let [late, first, last] = ["late", SECRET, "the last one"].map(|text| {
        client.send_to(text.as_bytes(), "10.77.0.3:80").unwrap();
        capture(&wire, text)
    });
    let [usual, other] = [(); 2].map(|()| Place::named(&a.name).socket("10.99.0.1:0"));
    let send = |from: &UdpSocket, frame: &[u8]| from.send_to(frame, "10.99.0.2:2378").unwrap();
    send(&usual, &first);
    receives(&server, SECRET);
    send(&other, &first);
    for at in [0, 3, 4, 11, 12, 40, last.len() - 1] {
        let mut changed = last.clone();
        changed[at] ^= 1;
        send(&other, &changed);
    }
    send(&other, &late);
    receives(&server, "late");
    let seen = b.status().peers[&a.node];
    assert_eq!((seen.address, seen.refused_frames), (usual.local_addr().ok(), 6));
    send(&other, &last);
    receives(&server, "the last one");
    assert_eq!(b.status().peers[&a.node].address, other.local_addr().ok(), "the host has moved");
}

#[test(needs(SITE))]
fn packets_of_a_network_without_its_route_do_not_leave_through_the_host() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[]);
    let client = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:0");
    // With this default route, the first host sends all packets that it cannot deliver to its router.
    ip(&a.name, "route add default via 10.99.0.2");
    ip(&b.name, "address add 10.77.0.3/32 dev lo");
    let router = Place::named(&b.name).socket("0.0.0.0:80");
    ip(&a.inside(), "route del 10.77.0.0/24");
    client.send_to(SECRET.as_bytes(), "10.77.0.3:80").unwrap();
    client.send_to(b"for the outside", "10.99.0.2:80").unwrap();
    receives(&router, "for the outside");
}
