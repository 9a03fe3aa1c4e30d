//! The names that a container can look up, and the records of these names. This module does no I/O.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarm_model::container::NODE_ADDRESS;
use swarm_model::id::ObjectId;
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_model::subnet::Subnet;
use swarm_model::traffic::{NODE_DNS_ADDRESS, POD_NETWORK};

use super::answer::{Answer, Record};
use super::message::{Question, Wanted};
use super::records::{DOMAIN, Host, Names};
use crate::change::new_subnets;
use crate::guard::Permit;
use crate::ipv6::Prefix;
use crate::topology::{Network, Topology};

/// All names that a node knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Zone {
    /// The lower-case name and the records of each network. Several networks may have the same lower-case name.
    networks: BTreeMap<ObjectId, (String, Names)>,
    subnets: Vec<Subnet>,
    /// The cluster's IPv6 prefix; `None` if no network has IPv6.
    prefix: Option<Prefix>,
    /// The local containers, by their addresses.
    members: BTreeMap<Ipv4Addr, Member>,
}

/// A local container.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Member {
    /// Its networks. The first network that has a name provides the answer.
    networks: Vec<ObjectId>,
    /// Whether the container can connect to the outside, and so may let the host ask upstream servers.
    is_outward: bool,
    /// Whether the container has upstream servers of its own.
    has_resolvers: bool,
    is_sandboxed: bool,
    /// The address at which it reaches this server.
    server: Ipv4Addr,
    links: BTreeMap<String, String>,
}

/// The source of the answer to a query.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// This node.
    Own(Answer),
    /// The upstream servers.
    Upstream,
    /// No answer is possible yet, because the container is not in the topology.
    Unknown,
}

impl Zone {
    pub(crate) fn new(topology: &Topology) -> Self {
        let names = |id: ObjectId, network: &Network| {
            let mut names = Names::new(network);
            names.prefix = topology.prefix(id);
            names.tenant = topology.tenants.get(&id).cloned();
            (network.name.to_ascii_lowercase(), names)
        };
        Self {
            prefix: topology.ipv6.as_ref().map(|ipv6| ipv6.prefix),
            subnets: topology.networks.values().map(|it| it.subnet).collect(),
            networks: topology.networks.iter().map(|(id, it)| (*id, names(*id, it))).into_map(),
            members: members(topology),
        }
    }

    /// Applies a change. `before` and `after` are the affected part of the topology before and after the change.
    pub(crate) fn change(&mut self, [before, after]: [&Topology; 2]) {
        if let Some(subnets) = new_subnets([before, after]) {
            self.subnets = subnets;
            self.networks.retain(|id, _| after.networks.contains_key(id));
        }
        for (id, after) in &after.networks {
            let new = Names::new(after);
            match before.networks.get(id).zip(self.networks.get_mut(id)) {
                Some((before, (_, names))) => names.replace(&Names::new(before), new),
                // A network with IPv6 or of a tenant only comes with a whole topology.
                None => drop(self.networks.insert(*id, (after.name.to_ascii_lowercase(), new))),
            }
        }
        members(before).keys().for_each(|address| drop(self.members.remove(address)));
        self.members.extend(members(after));
    }

    /// Whether a local container has this address.
    pub(crate) fn knows(&self, asker: Ipv4Addr) -> bool {
        self.members.contains_key(&asker)
    }

    /// Whether the host may send queries for the container at `asker`. If the container cannot connect to the
    /// outside, such a query could leak data.
    pub(super) fn is_outward(&self, asker: Ipv4Addr) -> bool {
        self.members.get(&asker).is_some_and(|member| member.is_outward)
    }

    /// Whether the host may send the container's queries to a server that the container has chosen.
    pub(super) fn may_use_host(&self, asker: Ipv4Addr) -> bool {
        self.members.get(&asker).is_some_and(|member| member.is_outward && !member.is_sandboxed)
    }

    /// Whether only the host can reach `server`, because containers have no IPv6 to the outside.
    pub(super) fn needs_host(&self, server: IpAddr) -> bool {
        let IpAddr::V6(server) = server else { return false };
        // The kernel sends packets for the unspecified address to the loopback address.
        let is_local = server.is_loopback() || server.is_unspecified();
        !is_local && self.prefix.and_then(|prefix| prefix.ipv4(server)).is_none()
    }

    /// The answer for the container at `asker`.
    pub(super) fn answer(&self, asker: Ipv4Addr, question: &Question) -> Source {
        let Some(member) = self.members.get(&asker) else { return Source::Unknown };
        let ipv6 = self.prefix.and_then(|prefix| prefix.ipv4(reversed_ipv6(&question.name)?));
        let own = match (reversed(&question.name), ipv6) {
            (Some(address), _) => self.reverse(member, address, question.wanted),
            (None, Some(address)) => Some(self.reverse_ipv6(member, address, question.wanted)),
            (None, None) => match member.links.get(&question.name) {
                // A link is an alias that only this container knows. It is never looked up upstream, even if its
                // target is gone.
                Some(name) => self.forward(member, name, question.wanted).or(Some(Answer::Missing)),
                None => self.forward(member, &question.name, question.wanted),
            },
        };
        match own {
            Some(answer) => Source::Own(answer),
            None if member.is_outward || member.has_resolvers => Source::Upstream,
            None => Source::Own(Answer::Missing),
        }
    }

    fn networks_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = (&'a str, &'a Names)> {
        let names = member.networks.iter().filter_map(|id| self.networks.get(id));
        names.map(|(name, names)| (name.as_str(), names))
    }

    /// The answer to a forward lookup; `None` if the name does not belong to the cluster.
    fn forward(&self, member: &Member, name: &str, wanted: Wanted) -> Option<Answer> {
        let empty = || Some(Answer::Found(Vec::new()));
        let (name, is_in_domain) = match name.strip_suffix(DOMAIN).map(|it| it.strip_suffix('.')) {
            Some(Some(name)) => (name, true),
            Some(None) if name == DOMAIN => return empty(),
            Some(None) | None => (name, false),
        };
        let found = self.networks_of(member).find_map(|(network, names)| {
            let short = name.strip_suffix(network).and_then(|name| name.strip_suffix('.'));
            names
                .records(name, wanted)
                .or_else(|| names.records(short?, wanted))
                .or_else(|| names.of_tenant(name, wanted))
        });
        if let Some(records) = found {
            return Some(Answer::Found(records));
        }
        let fixed = match name.strip_suffix(".pod.cluster.local") {
            // A name like `10-0-0-5.shop.pod.cluster.local` stands for the address in it.
            Some(pod) => pod.split_once('.').and_then(|it| it.0.replace('-', ".").parse().ok()),
            // The daemon serves the API to tasks at the address of this server.
            None => (name == "kubernetes.default.svc.cluster.local").then_some(member.server),
        };
        if fixed.is_some() && self.networks_of(member).any(|it| it.0 == POD_NETWORK) {
            let address = fixed.filter(|_| wanted == Wanted::Addresses).map(Record::Address);
            return Some(Answer::Found(address.into_iter().collect()));
        }
        if is_in_domain && self.networks_of(member).any(|(network, _)| network == name) {
            return empty();
        }
        // No top-level domain is a number, so a name that ends with a number can only name a task, like `web.3`.
        // No record was found, so that task is not running.
        let is_task = name.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_ok());
        // If a network has a name like `cluster.local`, upstream servers cannot know any name in that domain.
        let is_below = |(network, _): (&str, &Names)| {
            network.ends_with(".local")
                && name.strip_suffix(network).is_some_and(|it| it.ends_with('.'))
        };
        (is_in_domain || is_task || self.networks_of(member).any(is_below))
            .then_some(Answer::Missing)
    }

    /// The answer to a reverse lookup; `None` if `address` does not belong to the cluster.
    fn reverse(&self, member: &Member, address: Ipv4Addr, wanted: Wanted) -> Option<Answer> {
        let host = self.networks_of(member).find_map(|(_, names)| names.host(address));
        if let Some(host) = host {
            return Some(pointer(host, wanted));
        }
        let is_own = address.is_link_local()
            || address.is_loopback()
            || self.subnets.iter().any(|subnet| subnet.contains(address));
        is_own.then_some(Answer::Missing)
    }

    /// The answer to a reverse lookup of the IPv6 form of `address`.
    fn reverse_ipv6(&self, member: &Member, address: Ipv4Addr, wanted: Wanted) -> Answer {
        let mut networks = self.networks_of(member).filter(|(_, names)| names.prefix.is_some());
        let host = networks.find_map(|(_, names)| names.host(address));
        host.map_or(Answer::Missing, |host| pointer(host, wanted))
    }
}

/// The answer to a reverse lookup of an address that belongs to `host`.
fn pointer(host: &Host, wanted: Wanted) -> Answer {
    let name = (wanted == Wanted::Pointer).then(|| Record::Name(host.name.clone()));
    Answer::Found(name.into_iter().collect())
}

/// The local containers, by their addresses.
fn members(topology: &Topology) -> BTreeMap<Ipv4Addr, Member> {
    let mut members = BTreeMap::new();
    if let Some(access) = topology.node_access {
        let node = Member {
            networks: vec![access.network],
            is_outward: true,
            has_resolvers: false,
            is_sandboxed: false,
            server: NODE_DNS_ADDRESS,
            links: BTreeMap::new(),
        };
        members.insert(NODE_ADDRESS, node);
    }
    for task in topology.tasks.values() {
        let mut networks = task.addresses.keys().filter_map(|id| topology.networks.get(id));
        let mut ordered: Vec<ObjectId> = task.addresses.keys().copied().collect();
        ordered.order_by_key(|id| task.order.iter().position(|it| it == id));
        let member = Member {
            networks: ordered,
            is_outward: networks.any(|it| !it.is_internal)
                && task.outgoing.as_ref().is_none_or(|it| it.iter().any(Permit::may_cover_dns)),
            server: super::DNS_SERVER,
            has_resolvers: !task.upstreams().is_empty(),
            is_sandboxed: task.is_sandboxed,
            links: task.links.clone(),
        };
        members.extend(task.addresses.values().map(|address| (*address, member.clone())));
    }
    members
}

/// The address in a name like `4.3.2.1.in-addr.arpa`.
fn reversed(name: &str) -> Option<Ipv4Addr> {
    let address: Ipv4Addr = name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
    Some(u32::from(address).swap_bytes().into())
}

/// The address in a name below `ip6.arpa`. Such a name has one label for each of the address's 32 digits, in
/// reverse order.
fn reversed_ipv6(name: &str) -> Option<Ipv6Addr> {
    let digits = name.strip_suffix(".ip6.arpa").filter(|digits| digits.len() == 2 * 32 - 1)?;
    let add = |address: u128, label: &str| {
        let digit = label.parse::<char>().ok()?.to_digit(16)?;
        Some(address << 4 | u128::from(digit))
    };
    digits.rsplit('.').try_fold(0, add).map(Ipv6Addr::from)
}

#[cfg(test)]
mod tests {
    use swarm_model::endpoint::Balance;
    use swarm_model::id::{ClusterId, TaskId};
    use swarm_model::port::Protocol;

    use super::super::message::{
        TYPE_A, TYPE_AAAA, TYPE_POINTER, TYPE_SERVICE, Transport, question,
    };
    use super::*;
    use crate::ipv6::Ipv6;
    use crate::topology::{Endpoint, LocalTask, Service, ServiceKey, numbered};

    const INSIDE: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 250);
    const OUTSIDE: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 250);

    fn service(name: &str, address: Option<[u8; 4]>, tasks: &[(&str, [u8; 4], bool)]) -> Service {
        let endpoint = |&(slot, address, is_ready): &(&str, [u8; 4], bool)| Endpoint {
            slot: slot.to_owned(),
            address: address.into(),
            is_ready,
            hostname: (name == "db").then(|| "Db.example.org".to_owned()),
        };
        Service {
            name: name.to_owned(),
            records: Vec::new(),
            address: address.map(Ipv4Addr::from),
            aliases: vec!["site".to_owned()],
            balance: Balance::Random,
            tasks: tasks.iter().map(endpoint).collect(),
            ports: vec![(Protocol::Tcp, 80), (Protocol::Udp, 53)],
        }
    }

    /// Two networks: the internal network `back` with a container, and the network `Shop` with a container and
    /// three services.
    fn topology() -> Topology {
        let mut topology = Topology::default();
        for (number, name, address) in [(1, "back", INSIDE), (2, "Shop", OUTSIDE)] {
            let id = ObjectId::from_raw(number);
            let services = match number {
                1 => Vec::new(),
                _ => vec![
                    service(
                        "Web",
                        Some([10, 0, 2, 1]),
                        &[
                            ("1", [10, 0, 2, 2], true),
                            ("2", [10, 0, 2, 3], false),
                            ("2", [10, 0, 2, 4], true),
                        ],
                    ),
                    service("db", None, &[("1", [10, 0, 2, 5], false)]),
                    service("idle", None, &[]),
                ],
            };
            let subnet = Subnet::around(address, 24);
            let (name, is_internal, is_isolated) = (name.to_owned(), number == 1, false);
            let network =
                Network { name, subnet, is_internal, is_isolated, services: numbered(services) };
            topology.networks.insert(id, network);
            let task =
                LocalTask { addresses: BTreeMap::from([(id, address)]), ..LocalTask::default() };
            topology.tasks.insert(TaskId::from_raw(number), task);
        }
        topology
    }

    fn zone() -> Zone {
        Zone::new(&topology())
    }

    #[test]
    fn networks_whose_names_differ_in_case_have_their_own_names() {
        let mut topology = topology();
        topology.networks.get_mut(&ObjectId::from_raw(1)).unwrap().name = "shop".to_owned();
        let question = Question::read(&question("web", TYPE_A, None), Transport::Udp).unwrap();
        assert_eq!(Zone::new(&topology).answer(INSIDE, &question), Source::Own(Answer::Missing));
    }

    #[test]
    fn a_name_in_two_networks_is_resolved_in_the_first_network_of_the_container() {
        let [back, shop] = [1, 2].map(ObjectId::from_raw);
        let check = |order: &[ObjectId], name: &str| {
            let mut topology = topology();
            let own = service("db", Some([10, 0, 1, 1]), &[]);
            topology.networks.get_mut(&back).unwrap().services.insert(ServiceKey::MAX, own);
            let task = topology.tasks.get_mut(&TaskId::from_raw(1)).unwrap();
            task.addresses.insert(shop, [10, 0, 2, 251].into());
            task.order = order.to_vec();
            ask_in(&Zone::new(&topology), INSIDE, name, TYPE_A)
        };
        assert_eq!(check(&[back, shop], "db"), "10.0.1.1");
        assert_eq!(check(&[shop, back], "db"), "10.0.2.5");
        assert_eq!(check(&[shop, back], "db.back"), "10.0.1.1");
        assert_eq!(check(&[], "db"), "10.0.1.1", "an older daemon sends no order");
        assert_eq!(check(&[], "web"), "10.0.2.1");
    }

    #[test]
    fn a_shared_alias_leaves_out_services_without_tasks() {
        let check = |blue_runs: bool, green_runs: bool, name: &str| {
            let colour = |name: &str, last: u8, runs: bool| {
                let tasks = [("1", [10, 0, 2, last + 10], true)];
                service(name, Some([10, 0, 2, last]), &tasks[..usize::from(runs)])
            };
            let mut topology = topology();
            topology.networks.get_mut(&ObjectId::from_raw(2)).unwrap().services =
                numbered([colour("blue", 1, blue_runs), colour("green", 2, green_runs)]);
            ask_in(&Zone::new(&topology), OUTSIDE, name, TYPE_A)
        };
        assert_eq!(check(true, true, "site"), "10.0.2.1 10.0.2.2");
        assert_eq!(check(false, true, "site"), "10.0.2.2");
        assert_eq!(check(false, false, "site"), "10.0.2.1 10.0.2.2");
        assert_eq!(check(false, true, "blue"), "10.0.2.1");
    }

    #[test]
    fn a_link_is_a_name_for_one_container() {
        let mut topology = topology();
        let question = Question::read(&question("store", TYPE_A, None), Transport::Udp).unwrap();
        assert_eq!(Zone::new(&topology).answer(OUTSIDE, &question), Source::Upstream);
        let task = topology.tasks.get_mut(&TaskId::from_raw(2)).unwrap();
        task.links.insert("store".to_owned(), "db".to_owned());
        let found = Answer::Found(vec![Record::Address([10, 0, 2, 5].into())]);
        assert_eq!(Zone::new(&topology).answer(OUTSIDE, &question), Source::Own(found));
    }

    #[test]
    fn a_link_without_its_target_is_not_sent_upstream() {
        let mut topology = topology();
        let task = topology.tasks.get_mut(&TaskId::from_raw(2)).unwrap();
        task.links.insert("store".to_owned(), "gone".to_owned());
        assert_eq!(ask_in(&Zone::new(&topology), OUTSIDE, "store", TYPE_A), "missing");
    }

    /// The answer as text.
    fn ask(asker: Ipv4Addr, name: &str, kind: u16) -> String {
        ask_in(&zone(), asker, name, kind)
    }

    fn ask_in(zone: &Zone, asker: Ipv4Addr, name: &str, kind: u16) -> String {
        let question = Question::read(&question(name, kind, None), Transport::Udp).unwrap();
        let words = |record: &Record| match record {
            Record::Address(address) => address.to_string(),
            Record::Ipv6Address(address) => address.to_string(),
            Record::Name(name) | Record::Alias(name) => name.clone(),
            Record::Service(port, host) => format!("{host}:{port}"),
        };
        match zone.answer(asker, &question) {
            Source::Own(Answer::Found(records)) => {
                records.iter().map(words).collect::<Vec<_>>().join(" ")
            }
            Source::Own(Answer::Missing) => "missing".to_owned(),
            Source::Own(Answer::Failed) => panic!("the zone cannot fail"),
            Source::Upstream => "others".to_owned(),
            Source::Unknown => "unknown".to_owned(),
        }
    }

    #[test]
    fn names_of_services_and_tasks_have_their_addresses() {
        for (name, expect) in [
            ("web", "10.0.2.1"),
            ("WEB.shop", "10.0.2.1"),
            ("web.swarm.internal", "10.0.2.1"),
            ("web.shop.swarm.internal", "10.0.2.1"),
            ("tasks.web", "10.0.2.2 10.0.2.4"),
            ("web.2", "10.0.2.4"),
            ("db", "10.0.2.5"),
            ("db.1.shop", "10.0.2.5"),
            ("web-2", "10.0.2.4"),
            ("db-1", "others"),
            ("db.example.org", "10.0.2.5"),
            ("idle", ""),
            ("site", "10.0.2.1 10.0.2.5"),
            ("tasks.site", "10.0.2.2 10.0.2.4 10.0.2.5"),
            ("site.2", "10.0.2.4"),
            ("tasks.site.shop", "10.0.2.2 10.0.2.4 10.0.2.5"),
            ("web.3", "missing"),
            ("nothing.swarm.internal", "missing"),
            ("shop.swarm.internal", ""),
            ("swarm.internal", ""),
            ("notswarm.internal", "others"),
            ("shop", "others"),
            ("example.shop", "others"),
        ] {
            assert_eq!(ask(OUTSIDE, name, TYPE_A), expect, "{name}");
        }
        const IPV6: u16 = 28;
        assert_eq!(ask(OUTSIDE, "web", IPV6), "");
        assert_eq!(ask(OUTSIDE, "web", TYPE_POINTER), "");
    }

    #[test]
    fn addresses_have_full_names() {
        for (name, expect) in [
            ("1.2.0.10.in-addr.arpa", "web.shop.swarm.internal"),
            ("3.2.0.10.in-addr.arpa", "web.2.shop.swarm.internal"),
            ("99.2.0.10.in-addr.arpa", "missing"),
            ("1.1.254.169.in-addr.arpa", "missing"),
            ("8.8.8.8.in-addr.arpa", "others"),
        ] {
            assert_eq!(ask(OUTSIDE, name, TYPE_POINTER), expect, "{name}");
        }
        assert_eq!(ask(OUTSIDE, "1.2.0.10.in-addr.arpa", TYPE_A), "");
    }

    #[test]
    fn only_networks_with_ipv6_have_its_records() {
        let prefix = Prefix::of(ClusterId::from_raw(1));
        let with = |network| {
            let networks = [ObjectId::from_raw(network)].into();
            Zone::new(&Topology { ipv6: Some(Ipv6 { prefix, networks }), ..topology() })
        };
        let address = |last| prefix.address([10, 0, 2, last].into());
        let reversed = |address: Ipv6Addr| {
            let digits = format!("{:032x}", u128::from(address));
            digits.chars().rev().flat_map(|it| [it, '.']).collect::<String>() + "ip6.arpa"
        };
        for (name, kind, with_ipv6, without) in [
            ("web", TYPE_AAAA, &*address(1).to_string(), ""),
            ("tasks.web", TYPE_AAAA, &format!("{} {}", address(2), address(4)), ""),
            ("_80._tcp.web", TYPE_AAAA, "", ""),
            ("web", TYPE_A, "10.0.2.1", "10.0.2.1"),
            (&reversed(address(3)), TYPE_POINTER, "web.2.shop.swarm.internal", "missing"),
            (&reversed(address(99)), TYPE_POINTER, "missing", "missing"),
            (&reversed(address(3))[2..], TYPE_POINTER, "others", "others"),
            (&reversed([0x20; 16].into()), TYPE_POINTER, "others", "others"),
        ] {
            assert_eq!(ask_in(&with(2), OUTSIDE, name, kind), with_ipv6, "{name}");
            assert_eq!(ask_in(&with(1), OUTSIDE, name, kind), without, "{name}");
        }
        assert_eq!(ask_in(&with(2), INSIDE, &reversed(address(3)), TYPE_POINTER), "missing");
    }

    #[test]
    fn services_have_their_ports() {
        let [web, one, two] =
            ["web", "web.1", "web.2"].map(|it| format!("{it}.shop.swarm.internal"));
        for (name, expect) in [
            ("web", format!("{web}:80 {web}:53")),
            ("_80._tcp.web", format!("{web}:80")),
            ("_80._tcp.tasks.web.shop", format!("{one}:80 {two}:80")),
            ("_81._tcp.web", String::new()),
            ("idle", String::new()),
        ] {
            assert_eq!(ask(OUTSIDE, name, TYPE_SERVICE), expect, "{name}");
        }
        assert_eq!(ask(OUTSIDE, "_80._tcp.web", TYPE_A), "");
    }

    #[test]
    fn a_port_that_is_listed_twice_has_one_record() {
        let mut topology = topology();
        let shop = topology.networks.get_mut(&ObjectId::from_raw(2)).unwrap();
        let web = shop.services.values_mut().next().unwrap();
        web.ports = vec![(Protocol::Tcp, 80), (Protocol::Udp, 80), (Protocol::Tcp, 80)];
        for name in ["web", "_80._tcp.web", "_80._udp.web"] {
            let found = ask_in(&Zone::new(&topology), OUTSIDE, name, TYPE_SERVICE);
            assert_eq!(found, "web.shop.swarm.internal:80", "{name}");
        }
    }

    #[test]
    fn only_containers_with_a_way_to_the_outside_look_up_other_names() {
        assert_eq!(ask(OUTSIDE, "example.org", TYPE_A), "others");
        assert_eq!(ask(INSIDE, "example.org", TYPE_A), "missing");
        assert_eq!(ask(INSIDE, "8.8.8.8.in-addr.arpa", TYPE_POINTER), "missing");
        // A container cannot resolve the names of networks that it is not in.
        assert_eq!(ask(INSIDE, "web", TYPE_A), "missing");
        assert_eq!(ask([10, 0, 1, 1].into(), "example.org", TYPE_A), "unknown");
    }
}
