//! Chooses the floating address of a Service of the type LoadBalancer.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use swarm_model::balancer::BalancerSpec;
use swarm_model::kind::ObjectSpec;
use swarm_model::port::HostPort;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::links::LOAD_BALANCERS;
use crate::names::Key;
use crate::native::Native;
use crate::object_index::ObjectIndex;
use crate::pod::protocol;

/// Where the ports of a LoadBalancer answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Front {
    Nodes,
    Floating(Ipv4Addr),
    /// Nowhere, until its floating address is free.
    Pending,
}

/// The balancers that a translation has given an address so far.
pub(crate) type Assigned = Vec<BalancerSpec>;

fn is_load_balancer(root: &Cursor<'_>) -> bool {
    root.get("spec.type").str() == "LoadBalancer"
}

fn requested(root: &Cursor<'_>) -> Option<Ipv4Addr> {
    root.get("spec.loadBalancerIP").str().parse().ok()
}

/// The balancer of a Service as it is in the cluster.
pub(crate) fn live<'a>(view: &'a View, key: &Key) -> Option<&'a BalancerSpec> {
    view.objects_owned_by(key).find_map(|it| view.balancer(it.id))
}

/// The Services among `all` that may get an address when one becomes available.
pub(crate) fn waiting<'a>(view: &View, mut all: Vec<Cursor<'a>>) -> Vec<Cursor<'a>> {
    all.retain(|it| {
        is_load_balancer(it) && live(view, it.key()).is_some_and(|it| it.address.is_none())
    });
    all
}

/// Whether a Service gets an address that it does not have in the cluster.
pub(crate) fn is_new(view: &View, key: &Key, natives: &[Native]) -> bool {
    matches!(natives, [Native::Object(ObjectSpec::Balancer(new))]
        if live(view, key).is_some_and(|old| old.address.is_none() && new.address.is_some()))
}

/// The balancers of others that keep or get `address`.
fn users<'a>(
    world: &ObjectIndex<'a>,
    own: &Key,
    address: Ipv4Addr,
    new: &'a Assigned,
) -> Vec<&'a BalancerSpec> {
    let keeps = |root: Cursor<'_>| {
        is_load_balancer(&root) && requested(&root).is_none_or(|it| it == address)
    };
    let stays = |it: &&BalancerSpec| {
        it.owner
            .resource
            .as_deref()
            .is_none_or(|key| key != own && world.get(key).is_some_and(keeps))
    };
    let old = world.view.balancers_on(address.into()).map(|it| it.1).filter(stays);
    old.chain(new.iter().filter(|it| it.address == Some(address))).collect()
}

pub(crate) fn front(world: &ObjectIndex<'_>, root: &Cursor<'_>, assigned: &Assigned) -> Front {
    let (view, key) = (world.view, root.key());
    if view.floating().is_empty() || !is_load_balancer(root) {
        return Front::Nodes;
    }
    // Two writes must not choose the same address, so each depends on all LoadBalancers.
    let (all, home, at) =
        (world.linked(LOAD_BALANCERS), key.home(), root.get("spec.loadBalancerIP"));
    match requested(root) {
        Some(address) => return check(world, root, address, assigned),
        None if at.non_empty().is_some() && !at.is_recorded() => {
            at.refuse("must be an IPv4 address")
        }
        None => {}
    }
    let is_allowed = |it: &Ipv4Addr| view.allows_floating(&home, *it);
    if let Some(kept) = live(view, key).and_then(|it| it.address).filter(is_allowed) {
        return Front::Floating(kept);
    }
    let ranges =
        view.floating().iter().filter(|it| it.first != it.last).flat_map(|it| it.addresses());
    let ipv4 = ranges.filter_map(|it| if let IpAddr::V4(it) = it { Some(it) } else { None });
    let mut allowed = ipv4.filter(is_allowed).peekable();
    if allowed.peek().is_none() {
        return Front::Nodes;
    }
    let may_have =
        |it: &Cursor<'_>| requested(it).filter(|own| view.allows_floating(&it.key().home(), *own));
    let reserved: BTreeSet<_> = all.iter().filter_map(may_have).collect();
    let free =
        allowed.find(|it| !reserved.contains(it) && users(world, key, *it, assigned).is_empty());
    if free.is_none() {
        root.warn(
            "is pending: no floating address is free; add a range with `swarm address create`",
        );
    }
    free.map_or(Front::Pending, Front::Floating)
}

/// Checks an address that a user has chosen.
fn check(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    address: Ipv4Addr,
    assigned: &Assigned,
) -> Front {
    let (view, home, at) = (world.view, root.key().home(), root.get("spec.loadBalancerIP"));
    if !view.is_floating(address.into()) {
        at.warn(format!("has no effect until `swarm address create {address}`"));
        return Front::Nodes;
    }
    if let Some(reason) = view.sandbox(&home).and_then(|it| view.floating_refusal(it, address)) {
        if !at.is_recorded() {
            at.refuse(reason);
        }
        return Front::Nodes;
    }
    let port =
        |it: &Cursor<'_>| Some(HostPort { number: it.get("port").port()?, protocol: protocol(it) });
    let ports = root.get("spec.ports").items();
    let conflict = users(world, root.key(), address, assigned).into_iter().find_map(|other| {
        if view.separates(&other.namespace, &home) {
            return Some(format!("{address} is in use by another namespace"));
        }
        let port = other.common_port(ports.iter().filter_map(port))?;
        Some(format!("port {port} of {address} is in use by {}", other.title()))
    });
    let Some(conflict) = conflict else { return Front::Floating(address) };
    // A Service that has an address does not lose it to a mistake.
    if live(view, root.key()).is_some_and(|it| it.address.is_some()) && !at.is_recorded() {
        at.refuse(conflict);
    } else {
        at.warn(format!("the Service is pending: {conflict}"));
    }
    Front::Pending
}
