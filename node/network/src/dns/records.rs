//! The names of one network, and their records. Pure.
//!
//! Several services may share a name or a task. The keys of the maps therefore end with the service's key, so
//! that the entries of one service can be replaced without affecting other services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_model::port::Protocol;

use super::answer::Record;
use super::message::Wanted;
use crate::ipv6::Prefix;
use crate::topology::{NameRecord, Network, Service, ServiceKey, hostname as hostname_of};

/// The domain of all names. Queries may omit it.
pub(super) const DOMAIN: &str = "swarm.internal";
/// The prefix of the names that resolve to all tasks of a service.
const TASKS: &str = "tasks.";

type Addresses = BTreeMap<(String, ServiceKey), BTreeSet<Ipv4Addr>>;

/// The forward and reverse records of one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Names {
    /// `None` if the network has no IPv6.
    pub(super) prefix: Option<Prefix>,
    /// The name of the tenant that owns the network.
    pub(super) tenant: Option<String>,
    addresses: Addresses,
    /// The virtual addresses of services without tasks, by alias. They answer only if the name has no other
    /// address.
    idle: Addresses,
    /// The addresses of tasks, by host name. A service with the same name takes precedence.
    hostnames: Addresses,
    hosts: BTreeMap<(Ipv4Addr, ServiceKey), Host>,
    /// The records that services state themselves. They take precedence.
    stated: BTreeMap<(String, ServiceKey), Vec<Record>>,
}

/// The service or task that has an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    /// Its full name.
    pub(super) name: String,
    ports: Vec<(Protocol, u16)>,
    has_ipv6: bool,
}

/// The addresses for `name`, collected from all services; `None` if no service has the name.
fn find(all: &Addresses, name: &str) -> Option<BTreeSet<Ipv4Addr>> {
    let mut found = all
        .range((name.to_owned(), ServiceKey::MIN)..=(name.to_owned(), ServiceKey::MAX))
        .peekable();
    found.peek()?;
    Some(found.flat_map(|(_, addresses)| addresses).copied().collect())
}

/// Removes the addresses in `before`, and adds those in `after`. A name keeps its other addresses.
fn exchange(all: &mut Addresses, before: &Addresses, after: Addresses) {
    for (key, gone) in before {
        let Some(addresses) = all.get_mut(key) else { continue };
        for address in gone {
            addresses.remove(address);
        }
        if addresses.is_empty() {
            all.remove(key);
        }
    }
    for (key, new) in after {
        all.entry(key).or_default().extend(new);
    }
}

impl Names {
    /// The names of the services of `network`.
    pub(super) fn new(network: &Network) -> Self {
        let mut names = Self::default();
        let domain = format!("{}.{DOMAIN}", network.name.to_ascii_lowercase());
        for (&at, service) in &network.services {
            add(&mut names, &domain, at, service);
        }
        names
    }

    /// Replaces the names of some services: removes the entries of `before`, and adds the entries of `after`.
    pub(super) fn replace(&mut self, before: &Self, after: Self) {
        exchange(&mut self.addresses, &before.addresses, after.addresses);
        exchange(&mut self.idle, &before.idle, after.idle);
        exchange(&mut self.hostnames, &before.hostnames, after.hostnames);
        before.hosts.keys().for_each(|key| drop(self.hosts.remove(key)));
        before.stated.keys().for_each(|key| drop(self.stated.remove(key)));
        self.stated.extend(after.stated);
        self.hosts.extend(after.hosts);
    }

    /// The owner of an address. If several services have the address, the last service is returned.
    pub(super) fn host(&self, address: Ipv4Addr) -> Option<&Host> {
        self.hosts
            .range((address, ServiceKey::MIN)..=(address, ServiceKey::MAX))
            .next_back()
            .map(|(_, host)| host)
    }

    /// In a network of the tenant `shop`, the names `web`, `web.shop` and `web.shop.svc.cluster.local` all mean
    /// the balancer `web.shop.svc`, or else the service `web`.
    pub(super) fn of_tenant(&self, name: &str, wanted: Wanted) -> Option<Vec<Record>> {
        let tenant = self.tenant.as_deref()?;
        // The files of a fleet name the namespace that it has on the hub.
        let alias =
            if tenant == swarm_model::access::hub::HUB_NAMESPACE { "default" } else { tenant };
        let strip = |domain: &str| {
            let name = name.strip_suffix(domain)?;
            name.strip_suffix(tenant).or(name.strip_suffix(alias))?.strip_suffix('.')
        };
        let bare = [".svc.cluster.local", ".svc", ""].into_iter().find_map(strip).unwrap_or(name);
        self.records(&format!("{bare}.{tenant}.svc"), wanted).or_else(|| self.records(bare, wanted))
    }

    /// The records of a name; `None` if it does not exist.
    pub(super) fn records(&self, name: &str, wanted: Wanted) -> Option<Vec<Record>> {
        let mut stated = self
            .stated
            .range((name.to_owned(), ServiceKey::MIN)..=(name.to_owned(), ServiceKey::MAX));
        if let Some((_, records)) = stated.next()
            && (wanted == Wanted::Services || matches!(records[..], [Record::Alias(_)]))
        {
            return Some(records.clone());
        }
        let (port, name) = match service(name) {
            Some((port, name)) => (Some(port), name),
            None => (None, name),
        };
        let mut addresses = find(&self.addresses, name).or_else(|| find(&self.hostnames, name))?;
        if addresses.is_empty() {
            addresses = find(&self.idle, name).unwrap_or_default();
        }
        let hosts = || addresses.iter().filter_map(|address| self.host(*address));
        let services = hosts().flat_map(|host| {
            let ports = host.ports.iter().filter(|it| port.is_none_or(|port| port == **it));
            // A record has no protocol, and several published ports may have the same target.
            let mut seen = BTreeSet::new();
            let numbers = ports.map(|it| it.1).filter(move |number| seen.insert(*number));
            numbers.map(|number| Record::Service(number, host.name.clone()))
        });
        Some(match wanted {
            Wanted::Services => services.collect(),
            Wanted::Addresses if port.is_none() => {
                addresses.iter().copied().map(Record::Address).collect()
            }
            Wanted::Ipv6Addresses if port.is_none() => {
                let ipv6 = addresses
                    .iter()
                    .filter(|it| self.host(**it).is_none_or(|it| it.has_ipv6))
                    .filter_map(|it| Some(self.prefix?.address(*it)));
                ipv6.map(Record::Ipv6Address).collect()
            }
            Wanted::Addresses | Wanted::Ipv6Addresses | Wanted::Pointer | Wanted::Other => {
                Vec::new()
            }
        })
    }
}

/// Adds the names of the service with the key `at`.
fn add(names: &mut Names, domain: &str, at: ServiceKey, service: &Service) {
    for (name, record) in &service.records {
        let record = match record.clone() {
            NameRecord::Alias(target) => Record::Alias(target),
            NameRecord::Port(number, host) => Record::Service(number, host),
            NameRecord::NoIpv6 | NameRecord::Tasks => continue,
        };
        names.stated.entry((name.to_ascii_lowercase(), at)).or_default().push(record);
    }
    let has_ipv6 = service.records.iter().all(|it| it.1 != NameRecord::NoIpv6);
    let full = |name: &str| format!("{name}.{domain}");
    let name = service.name.to_ascii_lowercase();
    let ready: BTreeSet<Ipv4Addr> = service.ready().collect();
    let is_virtual = service.records.iter().all(|it| it.1 != NameRecord::Tasks);
    let by_name = service
        .address
        .filter(|_| is_virtual)
        .map_or_else(|| ready.clone(), |it| BTreeSet::from([it]));
    let mut add = |name: String, addresses: &BTreeSet<Ipv4Addr>| {
        names.addresses.entry((name, at)).or_default().extend(addresses);
    };
    let aliases = service.aliases.iter().map(|it| it.to_ascii_lowercase());
    let all: BTreeSet<String> = aliases.chain([name.clone()]).collect();
    for alias in &all {
        add(format!("{TASKS}{alias}"), &ready);
        if service.tasks.is_empty() && *alias != name {
            add(alias.clone(), &BTreeSet::new());
            names.idle.insert((alias.clone(), at), by_name.clone());
        } else {
            add(alias.clone(), &by_name);
        }
    }
    let host = |name: &str| Host { name: full(name), ports: service.ports.clone(), has_ipv6 };
    names.hosts.extend(service.address.map(|address| ((address, at), host(&name))));
    let ready: BTreeSet<&str> =
        service.tasks.iter().filter(|task| task.is_ready).map(|task| &*task.slot).collect();
    for task in &service.tasks {
        let slot = task.slot.to_ascii_lowercase();
        names.hosts.insert((task.address, at), host(&format!("{name}.{slot}")));
        // While a task is being replaced, its slot has two tasks. If only one of the two is ready, only the ready
        // task gets the slot's names.
        if task.is_ready || !ready.contains(&*task.slot) {
            let hostname = task.hostname.as_ref().map(|it| it.to_ascii_lowercase());
            let hostname = hostname.unwrap_or_else(|| hostname_of(&name, &task.slot));
            names.hostnames.entry((hostname, at)).or_default().insert(task.address);
            for alias in &all {
                let own = names.addresses.entry((format!("{alias}.{slot}"), at)).or_default();
                own.insert(task.address);
            }
        }
    }
}

/// Splits a name like `_80._tcp.web` into its protocol and port, and the remaining name.
fn service(name: &str) -> Option<((Protocol, u16), &str)> {
    let (port, rest) = name.strip_prefix('_')?.split_once("._")?;
    let (protocol, name) = rest.split_once('.')?;
    Some(((protocol.parse().ok()?, port.parse().ok()?), name))
}
