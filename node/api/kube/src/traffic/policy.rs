//! Reads a NetworkPolicy.

use std::collections::BTreeSet;

use swarm_model::traffic::{AddressRange, Peer, Policy, Ports, Requirement, Rule};

use super::field::Field;
use super::ranges;
use crate::names::{is_dns, is_label_key, is_label_value, port_label};

/// Every namespace has its name in this label.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

pub(super) fn read(namespace: &str, root: &Field<'_>) -> Policy {
    let spec = root.get("spec");
    let rules = |list, peers| {
        Vec::from_iter(spec.get(list).items().iter().map(|it| rule(namespace, it, peers)))
    };
    let (incoming, outgoing) = (rules("ingress", "from"), rules("egress", "to"));
    let types = spec.get("policyTypes").items();
    for unknown in types.iter().filter(|it| !matches!(it.str(), "Ingress" | "Egress")) {
        unknown.refuse("must be Ingress or Egress");
    }
    let has = |name, default| {
        if types.is_empty() { default } else { types.iter().any(|it| it.str() == name) }
    };
    Policy {
        subjects: selector(&spec.get("podSelector")),
        incoming: has("Ingress", true).then_some(incoming),
        outgoing: has("Egress", !outgoing.is_empty()).then_some(outgoing),
    }
}

/// A measure of the work that a policy causes for each task.
pub(super) fn weight(policy: &Policy) -> usize {
    let of_peer = |it: &Peer| match it {
        Peer::Tasks { namespaces, tasks } => namespaces.len() + tasks.len(),
        Peer::Addresses(_) => 0,
    };
    let of_rule = |it: &Rule| {
        let pairs = it
            .peers
            .as_ref()
            .map_or(1, Vec::len)
            .saturating_mul(it.ports.as_ref().map_or(1, Vec::len));
        pairs.max(1).saturating_add(it.peers.iter().flatten().map(of_peer).sum())
    };
    let rules = policy.incoming.iter().chain(&policy.outgoing).flatten();
    rules.map(of_rule).fold(1 + policy.subjects.len(), usize::saturating_add)
}

fn rule(namespace: &str, at: &Field<'_>, peers: &str) -> Rule {
    let list = |name| Some(at.get(name).items()).filter(|it| !it.is_empty());
    Rule {
        ports: list("ports").map(|all| all.iter().filter_map(ports).collect()),
        peers: list(peers).map(|all| all.iter().flat_map(|it| peer(namespace, it)).collect()),
    }
}

fn ports(at: &Field<'_>) -> Option<Ports> {
    let (protocol, port, end) = (at.get("protocol").protocol()?, at.get("port"), at.get("endPort"));
    match (port.value.as_str(), port.is_given(), end.is_given()) {
        (_, false, false) => return Some(Ports::Range(protocol, 0, u16::MAX)),
        (_, false, true) => end.refuse("may not be specified when `port` is not specified"),
        (Some(_), _, true) => end.refuse("may not be specified when `port` is non-numeric"),
        (Some(name), ..)
            if is_dns(name, 15) && name.contains(|it: char| it.is_ascii_lowercase()) =>
        {
            return Some(Ports::Labelled(protocol, port_label(name)));
        }
        (Some(_), ..) => port
            .refuse("must be a number, or a name of at most 15 lower-case letters, digits and '-'"),
        (None, ..) => match (port.port()?, end.port()) {
            (first, Some(last)) if last < first => {
                end.refuse("must be greater than or equal to `port`")
            }
            (first, last) => return Some(Ports::Range(protocol, first, last.unwrap_or(first))),
        },
    }
    None
}

fn peer(namespace: &str, at: &Field<'_>) -> Vec<Peer> {
    let [pods, spaces, block] =
        ["podSelector", "namespaceSelector", "ipBlock"].map(|it| at.get(it));
    match (pods.is_given() || spaces.is_given(), block.is_given()) {
        (false, false) => at.refuse("must specify a peer"),
        (true, true) => at.refuse("may not specify both ipBlock and another peer"),
        (false, true) => {
            return addresses(&block).into_iter().flatten().map(Peer::Addresses).collect();
        }
        (true, false) => {
            let mut namespaces = selector(&spaces);
            namespaces.iter_mut().for_each(|it| drop(it.key.take_if(|key| key == NAME_LABEL)));
            if !spaces.is_given() {
                namespaces.push(Requirement {
                    values: [namespace.to_owned()].into(),
                    ..Requirement::default()
                });
            }
            return vec![Peer::Tasks { namespaces, tasks: selector(&pods) }];
        }
    }
    Vec::new()
}

fn addresses(block: &Field<'_>) -> Option<Vec<AddressRange>> {
    let parse = |at: &Field<'_>| {
        let range = ranges::parse(at.str());
        if range.is_none() {
            at.refuse(ranges::NO_CIDR);
        }
        range
    };
    let (whole, mut holes) = (parse(&block.get("cidr"))?, Vec::new());
    for at in block.get("except").items() {
        let hole = parse(&at)?;
        if hole == whole || hole.first < whole.first || hole.last > whole.last {
            at.refuse("must be a strict subset of `cidr`");
            return None;
        }
        holes.push(hole);
    }
    Some(ranges::without(whole, holes))
}

fn selector(at: &Field<'_>) -> Vec<Requirement> {
    let equal =
        |(key, value)| Requirement { key: Some(key), values: [value].into(), is_negated: false };
    let mut all: Vec<_> = at.get("matchLabels").map().into_iter().map(equal).collect();
    for term in at.get("matchExpressions").items() {
        let (operator, list) = (term.get("operator"), term.get("values"));
        let values: BTreeSet<_> = list.items().iter().map(|it| it.str().to_owned()).collect();
        match (operator.str(), values.is_empty()) {
            ("In" | "NotIn", false) | ("Exists" | "DoesNotExist", true) => {}
            ("In" | "NotIn", _) => {
                list.refuse("must be specified when `operator` is 'In' or 'NotIn'")
            }
            ("Exists" | "DoesNotExist", _) => {
                list.refuse("may not be specified with this `operator`")
            }
            _ => operator.refuse("not a valid selector operator"),
        }
        let is_negated = matches!(operator.str(), "NotIn" | "DoesNotExist");
        all.push(Requirement { key: Some(term.get("key").str().to_owned()), values, is_negated });
    }
    let is_valid = |it: &Requirement| {
        it.key.as_deref().is_some_and(is_label_key) && it.values.iter().all(|it| is_label_value(it))
    };
    if !all.iter().all(is_valid) {
        at.refuse("must have valid keys and values of labels");
    }
    all
}
