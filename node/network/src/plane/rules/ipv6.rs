//! The IPv6 rules of the containers' network: containers reach those in the same network, and nothing else.
//!
//! The first chain drops every packet whose addresses lack the prefix of the cluster. So all other rules only read
//! the last four bytes of addresses, and their maps have the same keys and values as those for IPv4.

use super::balance::balance;
use super::inside::{hairpin, local};
use super::{INVALID, Interfaces, Maps, TCP, any, bytes, chain, only, read, rule};
use crate::ipv6::Prefix;
use crate::kernel::{Chain, Expression, Field, Firewall, Hook, Reply, Value};
use crate::topology::Topology;

/// All rules for the networks of `topology` that have IPv6.
pub(in crate::plane) fn ipv6(
    topology: &Topology,
    prefix: Prefix,
    interfaces: Interfaces,
) -> Firewall {
    let topology = &topology.with_ipv6();
    let mut maps = Maps::default();
    maps.add("tasks", 4, None);
    maps.add("selves", 8, None);
    for address in topology.addresses() {
        maps.put("tasks", bytes(address), Value::None);
    }
    for (address, _) in local(topology) {
        maps.put("selves", [bytes(address), bytes(address)].concat(), Value::None);
    }
    let mut chains = balance(topology, interfaces, Some(prefix), &mut maps);
    chains.push(addresses(prefix));
    chains.push(passing(topology, interfaces, &mut maps));
    chains.push(chain("leaving", Hook::PostroutingNat, vec![hairpin()]));
    // Nothing in this namespace is for IPv6: neighbours are permanent, and DNS uses IPv4.
    chains.push(chain("entering", Hook::Input, refuse(&[], Reply::Prohibited).into()));
    Firewall { maps: maps.0, chains }
}

/// Drops packets with link-local, multicast, outside or forged addresses. IPv6 has no `rp_filter`, so a rule
/// checks the reverse path. The chain sees each fragment, so a forged one cannot become part of another packet.
fn addresses(prefix: Prefix) -> Chain {
    let foreign = |field| {
        let is_foreign = Expression::IsNot { at: 0, value: prefix.octets().to_vec() };
        vec![read(field, 0), is_foreign, Expression::Drop]
    };
    let forged = rule(only(Field::ReversePath, 0), [Expression::Drop]);
    let rules = vec![foreign(Field::SourcePrefix), foreign(Field::DestinationPrefix), forged];
    chain("addresses", Hook::BeforeReassembly, rules)
}

/// Rejects the packets that `condition` selects. TCP gets a reset, because the kernel limits the rate of ICMP.
fn refuse(condition: &[Expression], reply: Reply) -> [Vec<Expression>; 2] {
    let is_tcp = Expression::Is { at: 0, value: vec![TCP] };
    let reset = [read(Field::Protocol, 0), is_tcp, Expression::Reject(Reply::Reset)];
    [[condition, &reset].concat(), [condition, &[Expression::Reject(reply)]].concat()]
}

/// Passes packets between the tasks of one network. Packets of known connections are no exception.
fn passing(topology: &Topology, interfaces: Interfaces, maps: &mut Maps) -> Chain {
    let is_gone =
        [read(Field::Destination, 0), Expression::NotIn { set: "tasks".to_owned(), at: 0 }];
    // A local task has no route of its own if it has not started yet, or has started without IPv6.
    let is_local = Expression::In { set: "selves".to_owned(), at: 0 };
    let has_no_route = rule(
        only(Field::OutputInterface, interfaces.overlay),
        [read(Field::Destination, 0), read(Field::Destination, 1), is_local],
    );
    let mut rules = Vec::from(refuse(&is_gone, Reply::Unreachable));
    rules.extend(refuse(&has_no_route, Reply::Unreachable));
    // Such packets would skip NAT.
    rules.push(rule(any(Field::State, INVALID), [Expression::Drop]));
    for network in topology.networks.values().filter(|network| !network.is_isolated) {
        let (length, first) = (network.subnet.prefix(), bytes(network.subnet.first()));
        let set = format!("neighbours-{length}");
        if !maps.0.contains_key(&set) {
            maps.add(&set, 8, None);
            let mask = swarm_model::subnet::mask(length);
            rules.push(vec![
                read(Field::Source, 0),
                Expression::Mask { at: 0, mask },
                read(Field::Destination, 1),
                Expression::Mask { at: 1, mask },
                Expression::In { set: set.clone(), at: 0 },
                Expression::Accept,
            ]);
        }
        maps.put(&set, [first.clone(), first].concat(), Value::None);
    }
    rules.extend(refuse(&[], Reply::Prohibited));
    chain("passing", Hook::Forward, rules)
}
