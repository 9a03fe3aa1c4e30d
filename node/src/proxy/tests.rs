//! Tests of the proxy's decisions, in a cluster of three nodes: one with root and two without root.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use swarm_control::rootless::{self, ROOTLESS_LABEL};
use swarm_model::address::Holder;
use swarm_model::endpoint::Balance;
use swarm_model::fuzz::{assigned, sample};
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::labels::Labelled as _;
use swarm_model::meta::{Meta, Version};
use swarm_model::node::Role;
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::reference::NetworkReference;
use swarm_model::released_labels::PORTS_LABEL;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;
use swarm_network::loopback;

use super::endpoints::Endpoints;
use super::permission::{self, Denial};
use super::plan::{self, Plan};
use super::route::{Route, Target};
use super::stand_ins;
use super::wire::{Ask, Message};

const SHOP: ObjectId = ObjectId::from_raw(7);
const BANK: ObjectId = ObjectId::from_raw(8);
const HERE: NodeId = NodeId::from_raw(1);
const THERE: NodeId = NodeId::from_raw(2);
const ROOT: NodeId = NodeId::from_raw(3);

fn port(published: u16, target: u16, mode: PublishMode) -> Port {
    Port { protocol: Protocol::Tcp, target, published, mode }
}

fn spec(name: &str, network: ObjectId, label: Option<&str>, ports: &[Port]) -> ServiceSpec {
    let mut template = TaskTemplate::clone(&assigned::task(1, name).template);
    template.runtime.program_mut().networks = vec![NetworkReference {
        network,
        name: network.to_string(),
        aliases: Vec::new(),
        address: None,
    }];
    template.ports = ports.to_vec();
    let mut spec = ServiceSpec::new(name.parse().unwrap(), ServiceMode::Global {}, template);
    spec.edit_labels(|all| {
        all.extend(label.map(|ports| (PORTS_LABEL.to_owned(), ports.to_owned())))
    });
    spec
}

/// Adds service number `service`. Its tasks on `nodes` have the numbers `service * 10 + 1` and so on.
fn add(view: &mut View, service: u8, spec: ServiceSpec, nodes: &[NodeId]) {
    let (id, template) =
        (ServiceId::from_raw(service.into()), Arc::new(spec.task_template.clone()));
    view.put_service(Service {
        id,
        meta: Meta::default(),
        spec: Arc::new(spec),
        previous_spec: None,
        template_version: Version(1),
        template: template.clone(),
        removing: false,
        update: None,
        schedule: None,
        scaling: None,
        created_by: None,
    });
    for (number, node) in (service * 10 + 1..).zip(nodes) {
        let mut task = assigned::task(number.into(), "program");
        (task.service, task.node, task.template) = (id, Some(*node), template.clone());
        task.status.state = ObservedState::Running;
        let network = template.runtime.program().networks[0].network;
        view.set_address(network, Holder::Task(task.id), Some([10, 0, 0, number].into()));
        view.put_task(task);
    }
}

/// `api` (tasks 11 to 13) shares a network with `front` (task 21). `vault` (task 31) is in another network.
fn cluster() -> View {
    let mut view = View::default();
    for id in [HERE, THERE, ROOT] {
        let mut node = sample::node(id, Role::Manager);
        let label = (id != ROOT).then(|| (ROOTLESS_LABEL.to_owned(), "true".to_owned()));
        node.description.labels.extend(label);
        view.nodes.insert(id, Arc::new(node));
    }
    add(&mut view, 1, spec("api", SHOP, Some("9000"), &[]), &[HERE, THERE, ROOT]);
    add(&mut view, 2, spec("front", SHOP, None, &[port(8080, 80, PublishMode::Ingress)]), &[HERE]);
    let ports = [port(8443, 443, PublishMode::Ingress), port(8444, 444, PublishMode::Host)];
    add(&mut view, 3, spec("vault", BANK, Some("8200"), &ports), &[THERE]);
    view
}

fn change(view: &mut View, task: u128, edit: impl Fn(&mut Task)) {
    let mut task = Task::clone(&view.tasks[&TaskId::from_raw(task)]);
    edit(&mut task);
    view.put_task(task);
}

fn plan_of(view: &View, own: NodeId) -> Plan {
    plan::of(view, own, &BTreeSet::from([HERE, THERE, ROOT]))
}

fn tasks(targets: &[Target]) -> Vec<u128> {
    targets.iter().map(|target| target.task.raw()).collect()
}

/// The address at which task 21 reaches `name` and `port`.
fn endpoint(plan: &Plan, name: &str, port: u16) -> SocketAddrV4 {
    plan.tasks[&TaskId::from_raw(21)].0[&(name.to_owned(), port)]
}

#[test]
fn a_task_gets_the_declared_ports_of_its_own_networks() {
    let plan = plan_of(&cluster(), HERE);
    let (api, front) = (endpoint(&plan, "api", 9000), endpoint(&plan, "front", 80));
    let endpoints = &plan.tasks[&TaskId::from_raw(21)];
    assert_eq!(endpoints.lines(), format!("api:9000 {api}\nfront:80 {front}\n"));
    assert_eq!(endpoints.variables()["SWARM_ENDPOINT_API_9000"], api.to_string());
    assert_eq!(plan.services.keys().collect::<BTreeSet<_>>(), [&api, &front].into());
    assert_eq!(tasks(&plan.services[&api].targets), [11, 12, 13]);
}

#[test]
fn addresses_do_not_change_with_other_services_or_versions() {
    let mut view = cluster();
    let before = endpoint(&plan_of(&view, HERE), "api", 9000);
    add(&mut view, 0, spec("aaa", SHOP, Some("1,9000"), &[]), &[HERE]);
    assert_eq!(endpoint(&plan_of(&view, HERE), "api", 9000), before);
    assert!(before.ip().is_loopback() && loopback::task_address(TaskId::from_raw(1)).is_loopback());
    assert!(
        !plan_of(&view, THERE).services.contains_key(&before),
        "each node has its own addresses, because nodes may share a machine"
    );
    assert_eq!(loopback::hash("abc"), 0xba78_16bf);
}

#[test]
fn endpoints_whose_hashes_collide_get_different_addresses() {
    let first = |name: &str| loopback::endpoint_addresses(HERE, SHOP, name, 1).next().unwrap();
    let mut seen = BTreeMap::new();
    let mut names = (0..100_000).map(|number| format!("s{number}"));
    let collision = names.find_map(|it| Some((seen.insert(first(&it), it.clone())?, it)));
    let ((older, newer), mut view) = (collision.unwrap(), cluster());
    add(&mut view, 4, spec(&older, SHOP, Some("1"), &[]), &[]);
    add(&mut view, 5, spec(&newer, SHOP, Some("1"), &[]), &[]);
    let plan = plan_of(&view, HERE);
    assert_eq!(endpoint(&plan, &older, 1), first(&older));
    assert_ne!(endpoint(&plan, &newer, 1), first(&older));
}

#[test]
fn an_alias_leads_to_all_its_services() {
    let mut view = cluster();
    let mut spare = spec("spare", SHOP, Some("9000"), &[]);
    spare.task_template.runtime.program_mut().networks[0].aliases = vec!["API".parse().unwrap()];
    add(&mut view, 4, spare, &[THERE]);
    let plan = plan_of(&view, HERE);
    assert_eq!(tasks(&plan.services[&endpoint(&plan, "api", 9000)].targets), [11, 12, 13, 41]);
}

#[test]
fn old_tasks_keep_their_endpoint_during_an_update() {
    for (network, label) in [(BANK, "9000"), (SHOP, "9000,9001")] {
        let mut view = cluster();
        let ports = [port(8081, 81, PublishMode::Ingress)];
        add(&mut view, 1, spec("api", network, Some(label), &ports), &[]);
        let plan = plan_of(&view, HERE);
        assert_eq!(tasks(&plan.services[&endpoint(&plan, "api", 9000)].targets), [11, 12, 13]);
    }
}

#[test]
fn names_that_would_share_a_variable_get_none() {
    let at = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1);
    let endpoints = Endpoints(["a-b", "a.b", "c-d"].map(|name| ((name.to_owned(), 80), at)).into());
    assert_eq!(endpoints.variables().into_keys().collect::<Vec<_>>(), ["SWARM_ENDPOINT_C_D_80"]);
}

#[test]
fn stopping_tasks_and_unreachable_nodes_get_no_connections() {
    let mut view = cluster();
    change(&mut view, 11, |task| task.desired = DesiredState::Shutdown);
    let plan = plan::of(&view, HERE, &BTreeSet::from([THERE]));
    assert_eq!(tasks(&plan.services[&endpoint(&plan, "api", 9000)].targets), [12]);

    let ask = |task| Ask {
        task: TaskId::from_raw(task),
        port: 9000,
        only_if_ready: true,
        is_outside: false,
    };
    assert!(!permission::is_welcome(&view, ask(11), None));
    assert!(permission::is_welcome(&view, Ask { only_if_ready: false, ..ask(11) }, None));
    assert!(permission::is_welcome(&view, ask(12), None));
    let ended = sample::status(ObservedState::Failed);
    assert!(
        !permission::is_welcome(&view, ask(12), Some(&ended)),
        "the agent's status overrides the older status in the view"
    );
}

#[test]
fn every_node_opens_ingress_ports_and_only_the_own_node_host_ports() {
    let mut view = cluster();
    let udp = Port { protocol: Protocol::Udp, ..port(5353, 53, PublishMode::Ingress) };
    add(&mut view, 4, spec("dns", SHOP, None, &[udp]), &[ROOT]);
    let ports = |own| {
        let routes = plan_of(&view, own).published.into_iter();
        let summary = |it: Target| (it.task.raw(), it.port, it.only_if_ready);
        routes.map(|(port, route)| (port, summary(route.targets[0]))).collect::<Vec<_>>()
    };
    let shared = [(8080, (21, 80, true)), (8443, (31, 443, true))];
    assert_eq!(ports(HERE), shared);
    assert_eq!(ports(THERE), [&shared[..], &[(8444, (31, 444, false))]].concat());
}

#[test]
fn a_node_reaches_only_declared_ports_of_its_networks_and_ingress_ports() {
    let mut view = cluster();
    let check = |view: &View, caller, task, port| {
        let ask =
            Ask { task: TaskId::from_raw(task), port, only_if_ready: false, is_outside: false };
        permission::check(view, THERE, caller, ask).map(|address| address.octets()[3])
    };
    assert_eq!(check(&view, HERE, 12, 9000), Ok(12));
    assert_eq!(check(&view, HERE, 12, 2377), Err(Denial::Undeclared));
    assert_eq!(check(&view, HERE, 11, 9000), Err(Denial::NoSuchTask), "task 11 is on another node");
    assert_eq!(check(&view, HERE, 99, 9000), Err(Denial::NoSuchTask));
    assert_eq!(check(&view, HERE, 31, 8200), Err(Denial::Outsider));
    assert_eq!(check(&view, HERE, 31, 443), Ok(31));
    assert_eq!(check(&view, HERE, 31, 444), Err(Denial::Outsider), "port 444 is in host mode");
    assert_eq!(check(&view, THERE, 31, 444), Ok(31));
    assert_eq!(check(&view, NodeId::from_raw(9), 31, 443), Err(Denial::Outsider));
    change(&mut view, 13, |task| task.status.state = ObservedState::Shutdown);
    assert_eq!(check(&view, ROOT, 12, 9000), Err(Denial::Outsider), "the caller's task has ended");
    view.set_address(BANK, Holder::Task(TaskId::from_raw(31)), None);
    assert_eq!(check(&view, THERE, 31, 443), Err(Denial::NoSuchTask), "task 31 is in no network");
}

#[test]
fn each_way_of_balancing_orders_the_tasks() {
    let plan = plan_of(&cluster(), HERE);
    let targets = &plan.services[&endpoint(&plan, "api", 9000)].targets;
    let firsts = |balance, own, client: &dyn Fn(u8) -> IpAddr| {
        let route = Route { balance, targets: targets.clone(), inside: Vec::new() };
        let first = |turn: u8| route.order(own, client(turn), turn.into())[0].task.raw();
        (0..60).map(first).collect::<BTreeSet<_>>()
    };
    let (one, many) = (|_| IpAddr::from([192, 0, 2, 1]), |last| IpAddr::from([192, 0, 2, last]));
    assert_eq!(firsts(Balance::Random, HERE, &one), [11, 12, 13].into());
    assert_eq!(firsts(Balance::Near, THERE, &one), [12].into());
    assert_eq!(firsts(Balance::Client, HERE, &one).len(), 1);
    assert_eq!(firsts(Balance::Client, HERE, &one), firsts(Balance::Client, THERE, &one));
    assert_eq!(firsts(Balance::Client, HERE, &many), [11, 12, 13].into());
}

#[test]
fn only_clients_of_published_ports_count_as_outside() {
    let (plan, client) = (plan_of(&cluster(), HERE), Ipv4Addr::LOCALHOST.into());
    assert!(plan.published[&8080].is_outside(client));
    assert!(!plan.services[&endpoint(&plan, "front", 80)].is_outside(client));
}

#[test]
fn a_node_with_root_has_stand_ins_for_the_tasks_of_the_others() {
    let mut view = cluster();
    change(&mut view, 12, |task| task.status.state = ObservedState::Failed);
    let wanted = stand_ins::wanted(&view, ROOT).into_iter();
    let ports = wanted.map(|(task, it)| (task.raw(), it.ports.into_iter().collect::<Vec<_>>()));
    let expected = [(11, vec![9000]), (21, vec![80]), (31, vec![443, 444, 8200])];
    assert_eq!(ports.collect::<Vec<_>>(), expected);
}

#[test]
fn what_needs_root_is_named() {
    let udp = Port { protocol: Protocol::Udp, ..port(5353, 53, PublishMode::Ingress) };
    let ports = [udp, port(80, 80, PublishMode::Ingress), port(8080, 80, PublishMode::Ingress)];
    let bad = spec("dns", SHOP, Some("53/udp"), &ports);
    let warnings = rootless::warnings(&cluster(), &bad);
    let ends = ["like 9000,9001", "does not answer at port 5353/udp", "to open port 80/tcp"];
    assert_eq!(warnings.len(), ends.len(), "{warnings:?}");
    assert!(warnings.iter().zip(ends).all(|(it, end)| it.ends_with(end)), "{warnings:?}");
    assert_eq!(rootless::warnings(&View::default(), &spec("dns", SHOP, None, &ports)), [""; 0]);
    assert!(rootless::obstacle(&bad.task_template).unwrap().contains("port 53/udp"));
    assert_eq!(rootless::obstacle(&spec("web", SHOP, None, &ports[1..]).task_template), None);
}

#[test]
fn messages_have_fixed_bytes() {
    let (refused, data) = (Message::Refused("no".to_owned()), Message::Data("hi".into()));
    let all = [Message::Connected, refused, data, Message::End];
    for (message, bytes) in all.into_iter().zip(["\0", "\x01no", "\x02hi", "\x03"]) {
        assert_eq!(message.encode(), bytes);
        assert_eq!(Message::decode(&bytes.into()), Some(message));
    }
    for invalid in ["", "\x04", "\x03x", &"\x02".repeat(8193)] {
        assert_eq!(Message::decode(&invalid.to_owned().into()), None);
    }
}
