//! The rules of the host's own network: published ports, and the way to the outside.

use std::net::Ipv4Addr;

use super::{Maps, bytes, chain, only, port, read, rule};
use crate::kernel::{Expression, Firewall, Hook, Space, Value};
use crate::topology::PublishedPort;

/// The address type of this host's own addresses.
pub(super) const LOCAL: u32 = 2;

/// The published ports of this host lead to `behind`, the address of the containers' network, from which the
/// packets of containers come. `device` is the interface to it.
pub(in crate::plane) fn outside<'a>(
    ports: impl Iterator<Item = &'a PublishedPort>,
    device: u32,
    behind: Ipv4Addr,
) -> Firewall {
    let mut maps = Maps::default();
    maps.add("published", 8, None);
    for it in ports {
        maps.put("published", port(it.protocol, it.published), Value::None);
    }
    let inward = rule(
        only(Space::AddressType, LOCAL),
        [
            read(Space::Protocol, 0),
            read(Space::Port, 1),
            Expression::In { set: "published".to_owned(), at: 0 },
            Expression::Load { value: behind.octets(), at: 0 },
            Expression::Redirect { at: 0, has_port: false },
        ],
    );
    let from_loopback = rule(
        only(Space::To, device),
        [
            read(Space::Source, 0),
            Expression::Mask { at: 0, mask: swarm_model::subnet::mask(8) },
            Expression::Is { at: 0, value: vec![127, 0, 0, 0] },
            Expression::Masquerade,
        ],
    );
    let from_containers = vec![
        read(Space::Source, 0),
        Expression::Is { at: 0, value: bytes(behind) },
        Expression::Masquerade,
    ];
    let chains = vec![
        chain("arriving", Hook::Arriving, vec![inward.clone()]),
        chain("own", Hook::Own, vec![inward]),
        chain("leaving", Hook::Leaving, vec![from_loopback, from_containers]),
    ];
    Firewall { maps: maps.0, chains }
}
