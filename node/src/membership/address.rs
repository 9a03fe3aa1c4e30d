//! The address at which peers reach this node. The node uses its configured address while the machine has that
//! address. If the machine loses the address, the node uses the current address of the same network interface.
//!
//! If the machine never had the configured address, that address is kept. An example is the address of a router
//! with port forwarding. Peers are identified by their keys; gossip and the agent's session announce the new
//! address. See docs/design/net.md, *Addresses*.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_net::tunnel::Host;

use crate::config::{self, ConfigError, NodeConfig, Peers};
use crate::core::Core;
use crate::membership::interfaces::{self, InterfaceAddress};
use crate::membership::reach;

/// Maximum number of address checks between two beacons. A beacon is a broadcast by which a node searches for its
/// peers when it has no contact with them.
const BEACONS: u32 = 12;
/// The file that records which network interface last had the node's address.
const ADDRESS_FILE: &str = "address.json";
/// Interval for checking the machine's addresses.
const LOOK: Duration = Duration::from_secs(5);
/// Interval for resolving the name that the node advertises.
const RESOLVE: Duration = Duration::from_secs(30);

/// Changes the address of the stopped node in `dir` to `ip`. The port stays the same unless a new port is given.
/// `name` is the DNS name of `ip`. The change takes effect at the node's next start. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub fn choose(
    dir: &Path,
    ip: IpAddr,
    port: Option<u16>,
    name: Option<String>,
) -> Result<(), ConfigError> {
    let mut config = NodeConfig::load(dir)?;
    config.offers.advertise_name = name.or(config.offers.advertise_name.map(|_| String::new()));
    let advertise = SocketAddr::new(ip, port.unwrap_or(config.advertise.port()));
    let mut listen = config.listen;
    if listen.ip() == config.advertise.ip() {
        listen.set_ip(ip);
    }
    // The recorded interface belongs to the previous address.
    config::save(&dir.join(ADDRESS_FILE), &None::<Noted>)?;
    NodeConfig { listen, advertise, ..config }.save(dir)
}

/// The stored data about the node's addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Noted {
    /// The last interface that had the advertised address.
    interface: String,
}

/// A node's listening address, and the address at which peers reach the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Place {
    listen: SocketAddr,
    advertise: SocketAddr,
}

/// The node's configured addresses, and its current addresses on this machine.
#[derive(Debug, Clone)]
pub(crate) struct Addresses {
    dir: PathBuf,
    chosen: Place,
    now: Place,
    noted: Option<Noted>,
    name: Option<Host>,
}

impl Addresses {
    /// The addresses of the node in `dir` with these settings. Blocks on the disk.
    pub(crate) fn of(dir: &Path, config: &NodeConfig) -> Self {
        let noted = config::load(&dir.join(ADDRESS_FILE)).map(Option::flatten);
        let noted = noted.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read which interface had the node's address");
            None
        });
        let chosen = Place { listen: config.listen, advertise: config.advertise };
        Self { dir: dir.to_owned(), chosen, now: chosen, noted, name: reach::own_host(config) }
    }

    /// The settings for this run, with the current addresses of the machine. These settings must not be saved.
    pub(crate) fn apply(&mut self, config: NodeConfig, peers: &Peers) -> NodeConfig {
        if let Some(place) = self.look(peers).filter(|place| *place != self.now) {
            let (old, new) = (self.now.advertise, place.advertise);
            tracing::warn!(%old, %new, "this node's address has changed since it was configured");
            self.now = place;
        }
        NodeConfig { listen: self.now.listen, advertise: self.now.advertise, ..config }
    }

    /// The configured address, if the machine had it once and has lost it. Blocks.
    pub(crate) fn lost(&mut self) -> Option<SocketAddr> {
        let now = self.look(&Peers::new());
        (self.noted.is_some() && now != Some(self.chosen)).then_some(self.chosen.advertise)
    }

    /// The node's current addresses on this machine. If the interface that had a lost address is gone too, the
    /// source address of the route to `peers` is used. `None` if the machine has no replacement for a lost
    /// address. Blocks.
    fn look(&mut self, peers: &Peers) -> Option<Place> {
        let machine = match interfaces::list() {
            Ok(machine) => machine,
            Err(error) => {
                tracing::debug!(%error, "the machine's addresses are unknown");
                return None;
            }
        };
        if let Some(noted) = owner(self.chosen.advertise.ip(), &machine)
            && self.noted.as_ref() != Some(&noted)
        {
            if let Err(error) = config::save(&self.dir.join(ADDRESS_FILE), &noted) {
                tracing::warn!(%error, "cannot store which interface has the node's address");
            }
            self.noted = Some(noted);
        }
        let interface = self.noted.as_ref().map(|noted| noted.interface.as_str());
        let route = || peers.values().find_map(|peer| interfaces::source_towards(*peer));
        place(self.chosen, interface, &machine, route)
    }
}

/// The interface that has the address `ip`. Returns `None` for a loopback address, because such an address is
/// never replaced.
fn owner(ip: IpAddr, machine: &[InterfaceAddress]) -> Option<Noted> {
    let of = machine.iter().find(|address| address.ip == ip && !ip.is_loopback())?;
    Some(Noted { interface: of.interface.clone() })
}

/// Returns the configured addresses `chosen`, with the advertised IP address replaced if the machine has lost it.
/// The replacement is the current address of `interface`, which had the lost address, or else the address that
/// `route` returns. Without an `interface`, nothing is replaced. `None` if there is no replacement. Pure.
fn place(
    chosen: Place,
    interface: Option<&str>,
    machine: &[InterfaceAddress],
    route: impl FnOnce() -> Option<IpAddr>,
) -> Option<Place> {
    let Some(interface) = interface else { return Some(chosen) };
    let old = chosen.advertise.ip();
    if machine.iter().any(|address| address.ip == old) {
        return Some(chosen);
    }
    let usable = |address: &&InterfaceAddress| {
        address.is_global && !address.ip.is_loopback() && address.ip.is_ipv4() == old.is_ipv4()
    };
    let same = machine.iter().filter(usable).find(|address| address.interface == interface);
    let ip = match same {
        Some(address) => address.ip,
        None => route().filter(|ip| !ip.is_loopback() && ip.is_ipv4() == old.is_ipv4())?,
    };
    let moved = |addr: SocketAddr| match addr.ip() == old {
        true => SocketAddr::new(ip, addr.port()),
        false => addr,
    };
    Some(Place { listen: moved(chosen.listen), advertise: moved(chosen.advertise) })
}

/// The targets for beacons: the broadcast address of each network of this machine, combined with each port that
/// this node or a peer uses.
fn segments(own: SocketAddr, peers: &Peers) -> Vec<SocketAddr> {
    let machine = interfaces::list().unwrap_or_default();
    let ports: BTreeSet<u16> = peers.values().chain([&own]).map(SocketAddr::port).collect();
    let all = machine.iter().filter_map(InterfaceAddress::broadcast);
    all.flat_map(|ip| ports.iter().map(move |port| SocketAddr::from((ip, *port)))).collect()
}

/// Whether this node must search for the other nodes: either it hears from no leader, or it is the leader but
/// cannot reach a majority.
fn is_lost(core: &Core, peers: &Peers) -> bool {
    let alone = peers.is_empty() && core.gossip.members().borrow().is_empty();
    !alone && core.standing.fence.is_none() && core.silence().is_none_or(|silent| silent >= LOOK)
}

/// Announces another address when the node's DNS name no longer has the current one.
async fn follow_name(core: Arc<Core>, host: Host) {
    loop {
        let found = swarm_web::host_addresses(&host.name, host.port).await.unwrap_or_default();
        let old = core.addr();
        let new = found.iter().find(|it| it.is_ipv4() == old.is_ipv4() && is_reachable(it.ip()));
        if let Some(new) = new.filter(|_| !found.contains(&old)) {
            tracing::warn!(%old, %new, "this node's name has another address");
            core.relocate(*new);
        }
        tokio::time::sleep(RESOLVE).await;
    }
}

/// Whether an address of the node's own name is of use to others. `/etc/hosts` often gives it a loopback address.
pub fn is_reachable(ip: IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()
}

/// Announces changes to the machine's addresses. Also searches for the other nodes when all of their addresses may
/// have changed. Runs until cancelled.
pub(crate) async fn follow(core: Arc<Core>, mut addresses: Addresses) {
    let cancel = core.tasks.token();
    if let Some(host) = addresses.name.clone() {
        let following = cancel.clone().run_until_cancelled_owned(follow_name(core.clone(), host));
        core.tasks.spawn("advertised name", futures::FutureExt::map(following, drop));
    }
    let mut lost_for: u32 = 0;
    while cancel.run_until_cancelled(swarm_net::tick::sleep(LOOK)).await.is_some() {
        let peers = core.peers();
        lost_for = if is_lost(&core, &peers) { lost_for + 1 } else { 0 };
        let lost = lost_for.is_power_of_two() || lost_for > 0 && lost_for.is_multiple_of(BEACONS);
        let own = core.addr();
        let looked = core.work.run(move || {
            let place = addresses.look(&peers);
            let segments = if lost { segments(own, &peers) } else { Vec::new() };
            (addresses, place, segments)
        });
        let (again, place, segments) = looked.await;
        addresses = again;
        if !segments.is_empty() {
            core.transport.beacon(&segments);
        }
        let Some(place) = place else { continue };
        let old = std::mem::replace(&mut addresses.now, place);
        if place.advertise != old.advertise {
            tracing::warn!(old = %old.advertise, new = %place.advertise, "this node's address changed");
            core.relocate(place.advertise);
        }
        if place.listen != old.listen {
            // The socket is bound to an address that is gone. A restart opens a new socket.
            core.standing.restart.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(addresses: &[(&str, &str)]) -> Vec<InterfaceAddress> {
        let one = |(interface, ip): &(&str, &str)| {
            let ip: IpAddr = ip.parse().expect("is an address");
            let (interface, is_global) = ((*interface).to_owned(), !ip.is_loopback());
            InterfaceAddress { interface, ip, prefix: 24, is_global }
        };
        addresses.iter().map(one).collect()
    }

    /// The listening and advertised addresses when the machine has the addresses `now`, for a node whose interface
    /// was `eth0`.
    fn moved(chosen: (&str, &str), now: &[(&str, &str)], route: Option<&str>) -> Option<String> {
        let addr = |text: &str| text.parse().expect("is an address");
        let chosen = Place { listen: addr(chosen.0), advertise: addr(chosen.1) };
        let route = || route.map(|ip| ip.parse().expect("is an address"));
        let place = place(chosen, Some("eth0"), &machine(now), route)?;
        Some(format!("{} {}", place.listen, place.advertise))
    }

    #[test]
    fn an_address_stays_while_the_machine_has_it_and_follows_its_interface_afterwards() {
        let check = |now: &[(&str, &str)], route, want: Option<&str>| {
            let any = ("0.0.0.0:2377", "10.0.0.5:99");
            assert_eq!(moved(any, now, route).as_deref(), want, "{now:?}");
        };
        let (lo, docker) = (("lo", "127.0.0.1"), ("docker0", "172.17.0.1"));
        let kept = Some("0.0.0.0:2377 10.0.0.5:99");
        check(&[lo, ("eth0", "10.0.0.9"), ("eth0", "10.0.0.5")], None, kept);
        check(&[lo, ("br0", "10.0.0.5")], None, kept);
        let there = Some("0.0.0.0:2377 10.0.0.9:99");
        check(&[lo, docker, ("eth0", "2001:db8::1"), ("eth0", "10.0.0.9")], None, there);
        // The interface was renamed by an upgrade, or the card was replaced. The route to the other nodes
        // determines the address.
        check(&[lo, docker, ("enp1s0", "10.0.0.9")], Some("10.0.0.9"), there);
        // There is no DHCP lease yet.
        check(&[lo, docker], None, None);
        check(&[lo, docker], Some("127.0.0.1"), None);
    }

    #[test]
    fn a_socket_on_a_lost_address_gets_the_new_address_and_others_stay() {
        let now = [("eth0", "10.0.0.9")];
        let own = moved(("10.0.0.5:2377", "10.0.0.5:2377"), &now, None);
        assert_eq!(own.as_deref(), Some("10.0.0.9:2377 10.0.0.9:2377"));
        let other = moved(("10.1.0.5:2377", "10.0.0.5:2377"), &now, None);
        assert_eq!(other.as_deref(), Some("10.1.0.5:2377 10.0.0.9:2377"));
    }

    #[test]
    fn another_address_is_chosen_with_the_socket_that_was_bound_to_the_old_one() {
        let dir = tempfile::tempdir().expect("temp dir");
        let config = r#"{"ClusterID": "0000000000000000000000001", "NodeID": "0000000000000000000000002",
            "Listen": "10.0.0.5:2377", "Advertise": "10.0.0.5:99", "SnapshotInterval": 1000}"#;
        std::fs::write(dir.path().join(config::CONFIG_FILE), config).expect("written");
        let noted = Noted { interface: "eth0".to_owned() };
        config::save(&dir.path().join(ADDRESS_FILE), &noted).expect("written");
        choose(dir.path(), "10.0.0.9".parse().expect("valid"), None, None).expect("written");
        let config = NodeConfig::load(dir.path()).expect("written");
        assert_eq!(format!("{} {}", config.listen, config.advertise), "10.0.0.9:2377 10.0.0.9:99");
        assert_eq!(Addresses::of(dir.path(), &config).noted, None);
    }

    #[test]
    fn an_address_that_the_machine_never_had_stays() {
        let addr = |text: &str| text.parse().expect("is an address");
        let chosen = Place { listen: addr("0.0.0.0:2377"), advertise: addr("192.0.2.1:2377") };
        let machine = machine(&[("eth0", "10.0.0.9")]);
        assert_eq!(place(chosen, None, &machine, || None), Some(chosen));
        assert_eq!(owner(chosen.advertise.ip(), &machine), None);
    }
}
