//! The IPv6 rules of the host's own network: published ports, and nothing else.

use std::net::Ipv4Addr;

use swarm_model::port::Protocol;

use super::{
    INVALID, LOCAL, Maps, NEW, REDIRECTED, any, chain, named, only, port, read, refuse, rule,
};
use crate::ipv6::Prefix;
use crate::kernel::{Expression, Field, Firewall, Hook, KeyField, Reply, Value};

/// The rules of the host. A link connects the host to the containers' network: `device` is the host's end, and
/// `behind` is the IPv4 address of the other end. Published ports are forwarded to the IPv6 address that consists
/// of `prefix` followed by `behind`.
pub(in crate::plane) fn outside_ipv6(
    ports: impl Iterator<Item = (Protocol, u16)>,
    device: &str,
    (prefix, behind): (Prefix, Ipv4Addr),
) -> Firewall {
    let mut maps = Maps::default();
    maps.add_set("published", &[KeyField::Protocol, KeyField::Port]);
    ports.for_each(|(protocol, number)| maps.put("published", port(protocol, number), Value::None));
    let in_set = Expression::In { set: "published".to_owned(), at: 0 };
    let is_published = [
        &[read(Field::Protocol, 0), read(Field::Port, 1), in_set][..],
        &only(Field::AddressType, LOCAL),
    ]
    .concat();
    let redirect = [
        Expression::LoadIpv6 { value: prefix.address(behind).octets(), at: 0 },
        Expression::Dnat { at: 0, has_port: false },
    ];
    let inward = [&is_published[..], &is_routable(), &redirect].concat();
    // Refuse packets to a published port that were not redirected. Without this rule, the socket that reserves a
    // UDP port would swallow them, and their sender would wait. The reply is "prohibited", because UDP sockets
    // ignore "address unreachable".
    let others = refuse(&[&any(Field::State, NEW)[..], &is_published].concat(), Reply::Prohibited);
    let drop = |interface, condition: &[Expression]| {
        [&named(interface, device)[..], condition, &[Expression::Drop]].concat()
    };
    // Drop packets for the link that were not redirected. Otherwise neighbours of the host could send packets
    // directly to `behind`, and so bypass the host's rules for published ports.
    let [status, is_redirected, _] = any(Field::Status, REDIRECTED);
    let unchanged = [status, is_redirected, Expression::Is { at: 0, value: vec![0; 4] }];
    let direct = [&unchanged, &any(Field::State, INVALID)].map(|it| drop(Field::OutputName, it));
    // Containers may send only replies over the link. A rule in the containers' network enforces this, too.
    let unasked = drop(Field::InputName, &any(Field::State, NEW | INVALID));
    let chains = vec![
        chain("replies", Hook::PreroutingFilter, vec![unasked]),
        chain("direct", Hook::Forward, direct.into()),
        chain("arriving", Hook::PreroutingNat, vec![inward.clone()]),
        chain("own", Hook::OutputNat, vec![inward]),
        chain("refused", Hook::Input, others.into()),
    ];
    Firewall { maps: maps.0, chains }
}

/// A condition that matches the packets that the kernel can forward: neither address is `::1`, and the source is
/// not link-local.
fn is_routable() -> Vec<Expression> {
    let is_not_zero = || Expression::IsNot { at: 0, value: vec![0; Prefix::BYTES] };
    rule(
        [
            read(Field::DestinationPrefix, 0),
            is_not_zero(),
            read(Field::SourcePrefix, 0),
            is_not_zero(),
        ],
        [
            read(Field::SourceStart, 0),
            Expression::Mask { at: 0, mask: swarm_model::subnet::mask(10) },
            Expression::IsNot { at: 0, value: vec![0xfe, 0x80, 0, 0] },
        ],
    )
}
