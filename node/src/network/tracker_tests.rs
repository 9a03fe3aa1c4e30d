//! Tests that the tracker's changes add up to the whole topology, and that they cost what they touch.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{from_value, json};
use swarm_model::address::Holder;
use swarm_model::container::ContainerSpec;
use swarm_model::feature::Feature;
use swarm_model::fuzz::assigned::{self, NODE};
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::meta::{Meta, Version};
use swarm_model::node::Role;
use swarm_model::object::{Object, ObjectSpec};
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::reference::NetworkReference;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::traffic::{Meaning, Peer, Policy, Ports, Requirement, Rule};
use swarm_model::view::View;
use swarm_network::control::Request;
use swarm_network::topology::Topology;

use super::scope::Differences;
use super::tracker::Tracker;
use super::{blocked_ports, sample, topology};

const NETWORK: ObjectId = ObjectId::from_raw(1 << 20);
const SIDE: ObjectId = ObjectId::from_raw(2 << 20);
pub(crate) const OTHER: NodeId = NodeId::from_raw(2);
/// The choices for a template with an ingress port.
pub(crate) const WITH_PORT: usize = 4 * 2 * 4;

fn listen() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 2377).into()
}

fn address(block: u8, number: u16) -> Ipv4Addr {
    let [high, low] = number.to_be_bytes();
    Ipv4Addr::new(10, block, high, low)
}

/// The digits of a number as a source of choices. Zero always chooses the first option.
struct Choices(usize);

impl Choices {
    fn of<T: Copy, const N: usize>(&mut self, options: [T; N]) -> T {
        let chosen = options[self.0 % N];
        self.0 /= N;
        chosen
    }

    fn labels(&mut self, app: u16) -> BTreeMap<String, String> {
        let all = [("all", 0), ("app", app), ("tier", app % 2)];
        let (from, to) = self.of([(0, 2), (0, 3), (1, 2), (2, 3)]);
        all[from..to].iter().map(|(key, value)| ((*key).to_owned(), value.to_string())).collect()
    }

    fn template(&mut self, app: u16) -> TaskTemplate {
        let mut container = ContainerSpec { labels: self.labels(app), ..ContainerSpec::default() };
        let (name, aliases) = ("cluster.local".to_owned(), Vec::new());
        container.program.networks =
            vec![NetworkReference { network: NETWORK, name, aliases, address: None }];
        container.program.hostname = Some("{{.Node.Hostname}}".to_owned());
        let mode = self.of([PublishMode::Ingress, PublishMode::Host]);
        let port = |published| Port { protocol: Protocol::Tcp, target: 80, published, mode };
        let ports =
            Vec::from_iter(self.of([None, None, None, Some(0), Some(1), Some(2)]).map(port));
        if self.of([false, false, true]) {
            let first = container.program.networks[0].clone();
            container.program.networks.push(NetworkReference {
                network: SIDE,
                name: "side".to_owned(),
                ..first
            });
        }
        TaskTemplate {
            runtime: RuntimeSpec::Container(Box::new(container)),
            ports,
            ..TaskTemplate::default()
        }
    }
}

fn put_network(view: &mut View, is_internal: bool) {
    let spec = ObjectSpec::Network(
        from_value(json!({"Name": "cluster.local", "Internal": is_internal})).unwrap(),
    );
    view.put_object(Object { id: NETWORK, meta: Meta::default(), spec });
    view.set_address(NETWORK, Holder::Last, Some(address(0, 1)));
}

fn put_side_network(view: &mut View, choices: &mut Choices) {
    let spec =
        json!({"Name": choices.of(["side", "bridge"]), "Internal": choices.of([false, true])});
    view.remove_object(SIDE);
    view.put_object(Object {
        id: SIDE,
        meta: Meta::default(),
        spec: ObjectSpec::Network(from_value(spec).unwrap()),
    });
    view.set_address(
        SIDE,
        Holder::Last,
        choices.of([Some(address(7, 1)), Some(address(8, 1)), None]),
    );
}

fn put_service(view: &mut View, app: u16, choices: &mut Choices) {
    let (id, template) = (ServiceId::from_raw(app.into()), choices.template(app));
    let spec = ServiceSpec::new(
        format!("s{app}").parse().unwrap(),
        ServiceMode::Global {},
        template.clone(),
    );
    view.put_service(Service {
        id,
        meta: Meta::default(),
        spec: Arc::new(spec),
        previous_spec: None,
        template_version: Version(1),
        template: Arc::new(template),
        removing: choices.of([false, false, true]),
        update: None,
        schedule: None,
        scaling: None,
        created_by: None,
    });
    view.set_address(NETWORK, Holder::Service(id), Some(address(1, app)));
}

/// An application has two tasks.
fn put_task(view: &mut View, number: u16, choices: &mut Choices) {
    use ObservedState::{Failed, Running, Starting};
    let new = Task {
        service: ServiceId::from_raw((number / 2).into()),
        template: Arc::new(choices.template(number / 2)),
        node: Some(choices.of([OTHER, NODE])),
        ..assigned::task(number.into(), "app")
    };
    let mut task = view.tasks.get(&new.id).map_or(new, |it| Task::clone(it));
    task.status.state = choices.of([Running, Running, Starting, Failed]);
    let free = task.template.ports.iter().filter(|it| it.is_free());
    task.status.ports = free.map(|it| Port { published: choices.of([2, 3]), ..*it }).collect();
    view.set_address(
        NETWORK,
        Holder::Task(task.id),
        Some(address(2, choices.of([number, number, 0]))),
    );
    view.put_task(task);
}

/// Starts, changes or ends a further task of one of the first two applications, with its service's template.
fn put_replica(view: &mut View, number: u16, choices: &mut Choices) {
    use ObservedState::{Failed, Running};
    let Some(service) = view.services.get(&ServiceId::from_raw((number % 2).into())) else {
        return;
    };
    let new = Task {
        service: service.id,
        slot: Slot::Replica((number / 4).into()),
        template: service.template.clone(),
        node: Some(choices.of([OTHER, NODE])),
        ..assigned::task(u128::from(number) + 20_000, "app")
    };
    let mut task =
        view.remove_task(new.id).filter(|it| it.holds_node()).map_or(new, |it| Task::clone(&it));
    task.status.state = choices.of([Running, Running, Running, Failed]);
    task.desired =
        choices.of([DesiredState::Running, DesiredState::Running, DesiredState::Shutdown]);
    view.set_address(NETWORK, Holder::Task(task.id), task.holds_node().then(|| address(4, number)));
    view.put_task(task);
}

fn put_node(view: &mut View, choices: &mut Choices) {
    let mut node = swarm_model::fuzz::sample::node(OTHER, Role::Worker);
    node.status.addr = choices.of(["192.0.2.1:2377", "192.0.2.2:2377"]).to_owned();
    node.description.hostname = choices.of(["a", "b"]).to_owned();
    view.nodes.insert(OTHER, Arc::new(node));
}

fn put_balancer(view: &mut View, app: u16, choices: &mut Choices) {
    let port = json!({"Port": 80, "TargetPort": choices.of([80, 81]), "PublishedPort": choices.of([None, Some(1), Some(4)])});
    let spec = json!({
        "Name": format!("b{app}"), "Network": "cluster.local", "Selector": choices.labels(app), "Ports": [port],
        "Mode": choices.of(["vip", "dnsrr"]), "IncludeUnready": choices.of([false, true]),
    });
    let (id, spec) =
        (ObjectId::from_raw(app.into()), ObjectSpec::Balancer(from_value(spec).unwrap()));
    let mut meta = Meta::default();
    if view.objects.contains_key(&id) {
        meta.updated_at = meta.created_at.after(std::time::Duration::from_secs(1));
    }
    view.put_object(Object { id, meta, spec });
    view.set_address(NETWORK, Holder::Balancer(id), Some(address(3, app)));
}

/// Stands in for the APIs. The body of a resource is a number, which makes the choices.
fn read(resource: &ResourceSpec) -> Option<Meaning> {
    let mut choices = Choices(resource.body.parse().ok()?);
    let equal =
        |(key, value)| Requirement { key: Some(key), values: [value].into(), is_negated: false };
    let [subjects, tasks, labelled] =
        [0, 1, 1].map(|it| Vec::from_iter(choices.labels(it).into_iter().map(equal)));
    if resource.key.name == "0" {
        return Some(Meaning::Labels(Default::default(), choices.labels(1)));
    }
    let named =
        vec![Requirement { values: ["default".to_owned()].into(), ..Requirement::default() }];
    let peers =
        Some(vec![Peer::Tasks { namespaces: choices.of([&named, &labelled]).clone(), tasks }]);
    let ports = choices.of([None, Some("app")]).map(|it| vec![Ports::Labelled(6, it.to_owned())]);
    let [incoming, outgoing] = choices
        .of([[true, false], [false, true]])
        .map(|it| it.then(|| vec![Rule { peers: peers.clone(), ports: ports.clone() }]));
    Some(Meaning::Policy(Policy { subjects, incoming, outgoing }))
}

fn put_resource(view: &mut View, number: u16, choices: &mut Choices) {
    let key = ResourceKey::new("Any", "default", &number.to_string());
    view.resources.remove(&key);
    if choices.of([true, true, false]) {
        let spec =
            ResourceSpec { key, body: choices.0.to_string().into(), ..ResourceSpec::default() };
        view.resources.put(Arc::new(Resource {
            id: ObjectId::from_raw(number.into()),
            meta: Meta::default(),
            spec,
        }));
    }
}

fn put_application(view: &mut View, app: u16) {
    put_service(view, app, &mut Choices(0));
    put_task(view, app * 2, &mut Choices(0));
    put_balancer(view, app, &mut Choices(0));
}

pub(crate) fn cluster(applications: u16) -> View {
    let mut view = View::default();
    put_network(&mut view, false);
    (0..applications).for_each(|app| put_application(&mut view, app));
    view
}

pub(crate) fn edit(
    view: &mut View,
    heard: &mut BTreeSet<NodeId>,
    (kind, number, choices): (u8, u16, usize),
) {
    let (app, choices) = (number / 2, &mut Choices(choices));
    let (service, balancer) = (ServiceId::from_raw(app.into()), ObjectId::from_raw(app.into()));
    let task = TaskId::from_raw(number.into());
    let holder =
        choices.of([Holder::Task(task), Holder::Service(service), Holder::Balancer(balancer)]);
    match kind {
        0 => put_network(view, choices.of([false, true])),
        1 => view.set_address(NETWORK, Holder::Last, Some(address(choices.of([0, 9]), number))),
        2 => *heard = choices.of([None, Some(OTHER)]).into_iter().collect(),
        3..5 => view.set_address(NETWORK, holder, None),
        5..7 => drop(view.remove_service(service)),
        7..9 => drop(view.remove_object(balancer)),
        9..14 => drop(view.remove_task(task)),
        14..19 => put_service(view, app, choices),
        19..24 => put_balancer(view, app, choices),
        36..44 => put_resource(view, app, choices),
        44..46 => put_node(view, choices),
        80..83 => put_side_network(view, choices),
        83..86 => drop(view.remove_object(SIDE)),
        86.. => view.set_address(SIDE, Holder::Task(task), Some(address(7, number))),
        46..80 => put_replica(view, number, choices),
        _ => put_task(view, number, choices),
    }
}

/// The whole topology also relies on the view's index, so the index is compared with scans.
fn check_index(view: &View) {
    let live = || view.tasks.values().filter(|it| !it.status.state.is_terminal());
    for (_, balancer) in view.balancers() {
        assert!(live().filter(|it| balancer.selects(it)).eq(view.tasks_selected_by(balancer)));
    }
    for number in 0..5 {
        let has = |ports: &[Port]| ports.iter().any(|it| it.published == number);
        assert!(live().filter(|it| has(it.ports())).eq(view.tasks_with(Feature::Port(number))));
        let services = view.services.values().filter(|it| has(&it.spec.task_template.ports));
        assert!(services.eq(view.services_with(Feature::Port(number))));
    }
}

proptest! {
    #[test]
    fn the_changes_add_up_to_the_whole_topology(
        applications in 0..24_u16,
        steps in prop::collection::vec(prop::collection::vec((0..90_u8, 0..10_u16, any::<usize>()), 1..4), 1..40),
    ) {
        let (mut view, mut heard) = (cluster(applications), BTreeSet::from([OTHER]));
        let (mut tracker, mut plane) = (Tracker::new(NODE, listen(), read), Topology::default());
        for edits in steps {
            edits.into_iter().for_each(|it| edit(&mut view, &mut heard, it));
            check_index(&view);
            let request = tracker.advance(Arc::new(view.clone()), heard.clone());
            match request.map(|it| Request::decode(&it.encode().unwrap()).unwrap()) {
                Some(Request::Set(whole)) => plane = *whole,
                Some(Request::Change(change)) => change.apply(&mut plane),
                other => prop_assert!(other.is_none()),
            }
            let closed = blocked_ports::of(&view, listen());
            let mut meanings = super::meanings::Meanings::default();
            meanings.advance(read, [&Default::default(), &view.resources]);
            prop_assert_eq!(&plane, &Topology { closed, ..topology::of(&view, &meanings, NODE, &heard) });
        }
    }
}

#[test]
fn the_virtual_address_of_a_balancer_forwards_after_a_change_to_dnsrr() {
    let (mut view, id) = (cluster(1), ObjectId::from_raw(0));
    let of = |view: &View| topology::of(view, &Default::default(), NODE, &[OTHER].into());
    let forwards = of(&view).forwards;
    assert!(!forwards[&address(3, 0)][0].targets.is_empty());

    let mut changed = Object::clone(&view.objects[&id]);
    let ObjectSpec::Balancer(spec) = &mut changed.spec else { panic!("not a balancer") };
    spec.mode = swarm_model::endpoint::EndpointMode::Dnsrr;
    view.put_object(changed.clone());
    assert!(of(&view).forwards.is_empty(), "a new balancer has no clients of its address");
    changed.meta.updated_at = changed.meta.created_at.after(std::time::Duration::from_secs(1));
    view.put_object(changed);
    let after = of(&view);
    assert_eq!(after.forwards, forwards);
    let mut names = after.networks[&NETWORK].services.values();
    assert_eq!(names.find(|it| it.name == "b0").map(|it| it.address), Some(None));
}

#[test]
fn a_change_visits_one_application_among_20_and_among_2000() {
    let edits: [fn(&mut View); 5] = [
        |view| put_service(view, 9, &mut Choices(WITH_PORT)),
        |view| put_service(view, 9, &mut Choices(0)),
        |view| put_application(view, 5000),
        |view| {
            view.remove_task(TaskId::from_raw(6));
            put_task(view, 7, &mut Choices(0));
        },
        |view| {
            drop((
                view.remove_service(ServiceId::from_raw(5)),
                view.remove_object(ObjectId::from_raw(5)),
            ))
        },
    ];
    let [few, many] = [20, 2000].map(|applications| {
        let (mut view, mut tracker) =
            (cluster(applications), Tracker::new(NODE, listen(), |_| None));
        tracker.advance(Arc::new(view.clone()), [OTHER].into());
        edits.map(|edit| {
            let old = view.clone();
            edit(&mut view);
            let scope = Differences::between([&old, &view], [&BTreeSet::new(); 2])
                .unwrap()
                .scope([&old, &view]);
            assert_eq!((scope.services.len(), scope.balancers.len()), (1, 1));
            let request = tracker.advance(Arc::new(view.clone()), [OTHER].into());
            assert!(matches!(request, Some(Request::Change(_))));
            request.unwrap().encode().unwrap()
        })
    });
    assert_eq!(few, many);
}

#[test]
fn a_network_comes_and_goes_without_a_visit_to_other_applications() {
    let (without, mut tracker) = (cluster(20), Tracker::new(NODE, listen(), |_| None));
    let mut with = without.clone();
    put_side_network(&mut with, &mut Choices(0));
    tracker.advance(Arc::new(without.clone()), [OTHER].into());
    for views in [[&without, &with], [&with, &without]] {
        let scope = Differences::between(views, [&BTreeSet::new(); 2]).unwrap().scope(views);
        assert!(scope.services.is_empty() && scope.balancers.is_empty());
        let request = tracker.advance(Arc::new(views[1].clone()), [OTHER].into());
        assert!(matches!(request, Some(Request::Change(_))));
    }
}

#[test]
fn a_replaced_task_visits_three_tasks_among_20_replicas_and_among_2000() {
    let [few, many] = [20, 2000].map(|replicas| {
        let (mut view, heard) = (cluster(1), BTreeSet::from([OTHER]));
        put_service(&mut view, 0, &mut Choices(WITH_PORT));
        (0..replicas).for_each(|it| put_replica(&mut view, it * 2, &mut Choices(0)));
        let (old, mut tracker) = (view.clone(), Tracker::new(NODE, listen(), |_| None));
        tracker.advance(Arc::new(old.clone()), heard.clone());
        view.remove_task(TaskId::from_raw(20_010));
        put_replica(&mut view, 9000, &mut Choices(0));
        let differences = Differences::between([&old, &view], [&heard; 2]).unwrap();
        let [whole, sampled] =
            sample::split(&differences, [&old, &view], &Task::takes_work).unwrap();
        assert!(whole.services.is_empty() && whole.balancers.is_empty());
        assert_eq!([&old, &view].map(|it| sampled.tasks(it).len()), [2, 2]);
        tracker.advance(Arc::new(view), heard).unwrap().encode().unwrap()
    });
    assert_eq!(few, many);
}
