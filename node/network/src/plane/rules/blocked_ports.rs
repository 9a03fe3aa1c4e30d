//! Blocks containers from the UDP ports that nodes use for the mesh and for the data plane's encrypted frames.

use std::net::SocketAddrV4;

use super::{UDP, bytes, chain, named, read, rule};
use crate::kernel::{Expression, Field, Firewall, Hook, KeyField, Map, Reply};
use crate::topology::Closed;

/// Names of the sets: the ports of this host, and the addresses and ports of all nodes.
const PORTS: &str = "closed-ports";
const PLACES: &str = "closed-places";

/// Adds the blocking rules to the host's nftables table. `device` is the interface to the containers' network.
pub(in crate::plane) fn close(host: &mut Firewall, closed: &Closed, device: &str) {
    let port = |port: &u16| port.to_be_bytes().to_vec();
    // In a key of several fields, each field fills a 4-byte nftables register, so the port is padded with zeros.
    let place = |at: &SocketAddrV4| [bytes(*at.ip()), port(&at.port()), vec![0; 2]].concat();
    let ports = Map::set(&[KeyField::Port], closed.own.iter().map(port));
    let places = Map::set(&[KeyField::Address, KeyField::Port], closed.known.iter().map(place));
    host.maps.extend([(PORTS.to_owned(), ports), (PLACES.to_owned(), places)]);
    let udp = [read(Field::Protocol, 0), Expression::Is { at: 0, value: vec![UDP] }];
    let from_containers = rule(named(Field::InputName, device), udp);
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
