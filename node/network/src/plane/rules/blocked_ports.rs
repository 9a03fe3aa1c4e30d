//! Blocks containers from the UDP ports that nodes use for the mesh and for the data plane's encrypted frames.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use super::{UDP, bytes, chain, only, read, rule};
use crate::kernel::{Expression, Field, Firewall, Hook, Map, Reply, Value};
use crate::topology::Closed;

/// Names of the sets: the ports of this host, and the addresses and ports of all nodes.
const PORTS: &str = "closed-ports";
const PLACES: &str = "closed-places";

/// Adds the blocking rules to the host's nftables table. `device` is the interface to the containers' network.
pub(in crate::plane) fn close(host: &mut Firewall, closed: &Closed, device: u32) {
    let set = |key, elements: Vec<Vec<u8>>| {
        let elements: BTreeMap<_, _> = elements.into_iter().map(|it| (it, Value::None)).collect();
        Map { key, value: None, elements }
    };
    // Each field of a set's key fills a 4-byte nftables register, so a port is padded with zeros.
    let port = |port: &u16| [&port.to_be_bytes()[..], &[0; 2]].concat();
    let place = |at: &SocketAddrV4| [bytes(*at.ip()), port(&at.port())].concat();
    host.maps.insert(PORTS.to_owned(), set(4, closed.own.iter().map(port).collect()));
    host.maps.insert(PLACES.to_owned(), set(8, closed.known.iter().map(place).collect()));
    let udp = [read(Field::Protocol, 0), Expression::Is { at: 0, value: vec![UDP] }];
    let from_containers = rule(only(Field::InputInterface, device), udp);
    let refuse = |to: &[Expression]| {
        let end = [Expression::Reject(Reply::Prohibited)];
        [&from_containers[..], to, &end].concat()
    };
    let in_set = |set: &str| Expression::In { set: set.to_owned(), at: 0 };
    let here = [read(Field::Port, 0), in_set(PORTS)];
    let anywhere = [read(Field::Destination, 0), read(Field::Port, 1), in_set(PLACES)];
    host.chains.push(chain("closed", Hook::PreroutingFilter, vec![refuse(&anywhere)]));
    // Use the input hook, so that broadcasts to these ports are refused too.
    host.chains.push(chain("closed-here", Hook::Input, vec![refuse(&here)]));
}
