//! The rules of the host's own network: published ports, and the way to the outside.

use std::net::Ipv4Addr;

use super::{Maps, NEW, REDIRECTED, any, bytes, chain, only, port, read, rule};
use crate::kernel::{Expression, Firewall, Hook, Space, Value};
use crate::topology::PublishedPort;

/// The address type of this host's own addresses.
const LOCAL: u32 = 2;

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
    let from_loopback =
        [&only(Space::To, device)[..], &loopback(Space::Source), &[Expression::Masquerade]]
            .concat();
    let from_containers = rule(
        only(Space::From, device),
        [
            read(Space::Source, 0),
            Expression::Is { at: 0, value: bytes(behind) },
            Expression::Masquerade,
        ],
    );
    // The interface accepts loopback addresses, for the answers to such clients. They get them after this rule.
    let local = [Space::Source, Space::Destination].map(|address| {
        [&only(Space::From, device)[..], &loopback(address), &[Expression::Drop]].concat()
    });
    // Neighbours of the host could send packets to `behind` itself, and so avoid its rules for published ports.
    let [status, is_redirected, _] = any(Space::Status, REDIRECTED);
    let unchanged = [status, is_redirected, Expression::Is { at: 0, value: vec![0; 4] }];
    let direct =
        [&only(Space::To, device)[..], &any(Space::State, NEW), &unchanged, &[Expression::Drop]]
            .concat();
    let chains = vec![
        chain("loopback", Hook::Untracked, local.into()),
        chain("direct", Hook::Passing, vec![direct]),
        chain("arriving", Hook::Arriving, vec![inward.clone()]),
        chain("own", Hook::Own, vec![inward]),
        chain("leaving", Hook::Leaving, vec![from_loopback, from_containers]),
    ];
    Firewall { maps: maps.0, chains }
}

/// The part of a rule for packets in which this address is one of the loopback network.
fn loopback(address: Space) -> [Expression; 3] {
    [
        read(address, 0),
        Expression::Mask { at: 0, mask: swarm_model::subnet::mask(8) },
        Expression::Is { at: 0, value: vec![127, 0, 0, 0] },
    ]
}
