//! Ingress ports, which every node listens on: their network, and which service owns each port.

use swarm_model::container::ContainerSpec;
use swarm_model::ingress::{INGRESS, INGRESS_ID};
use swarm_model::kind::Kind;
use swarm_model::port::{Port, Protocol, PublishMode};

use super::*;

/// A container that publishes port 80.
fn web(name: &str, mode: PublishMode) -> Box<ServiceSpec> {
    let mut spec = spec(name, 1);
    let container = ContainerSpec { image: "app".to_owned(), ..ContainerSpec::default() };
    spec.task_template.runtime = RuntimeSpec::Container(Box::new(container));
    spec.task_template.ports =
        vec![Port { protocol: Protocol::Tcp, target: 8080, published: 80, mode }];
    let mut spec = spec.declared().expect("is valid");
    // Set the network's id, as the API does.
    for network in &mut spec.task_template.runtime.program_mut().networks {
        network.network = INGRESS_ID;
    }
    Box::new(spec)
}

#[test]
fn a_service_with_ingress_ports_creates_their_network_once() {
    let mut log = Log::with_cluster();
    let id = ServiceId::from_raw;
    log.apply(Op::CreateService { id: id(1), spec: web("a", PublishMode::Host) }).expect("new");
    let mut second = web("b", PublishMode::Ingress);
    let refused = log.apply(Op::CreateService { id: id(2), spec: second.clone() });
    let text = refused.expect_err("the port is taken").to_string();
    assert!(text.starts_with("port 80/tcp is in use by service a"), "{text}");
    assert_eq!(log.machine.view().networks().count(), 0, "a refusal creates no network");

    second.task_template.ports[0].published = 81;
    for (number, spec) in [(2, second.clone()), (3, second)] {
        let name = format!("web{number}").parse().expect("a valid name");
        let mut spec = Box::new(ServiceSpec { name, ..*spec });
        spec.task_template.ports[0].published += number;
        log.apply(Op::CreateService { id: id(number.into()), spec }).expect("new");
    }
    let name = INGRESS.parse().expect("a valid name");
    let network = log.machine.view().object_named(Kind::Network, &name).expect("exists");
    assert_eq!(network.id, INGRESS_ID);
    let removed = log.apply(Op::RemoveObject { kind: Kind::Network, id: INGRESS_ID });
    assert!(removed.expect_err("in use").to_string().contains("service web2"));
}

#[test]
fn a_port_of_all_nodes_belongs_to_one_service_until_that_is_removed() {
    let mut log = Log::with_cluster();
    let [first, second] = [1, 2].map(ServiceId::from_raw);
    log.apply(Op::CreateService { id: first, spec: web("a", PublishMode::Ingress) }).expect("new");
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        let refused = log.apply(Op::CreateService { id: second, spec: web("b", mode) });
        let taken = Rejection::PortTaken { port: "80/tcp".to_owned(), service: "a".to_owned() };
        assert_eq!(refused, Err(taken));
    }
    let mut again = web("a", PublishMode::Ingress);
    again.task_template.ports[0].target = 8081;
    log.apply(Op::UpdateService { id: first, version: None, spec: again, steered: true })
        .expect("a service does not conflict with itself");
    log.apply(Op::RemoveService { id: first }).expect("exists");
    log.apply(Op::CreateService { id: second, spec: web("b", PublishMode::Ingress) })
        .expect("the port is free");
}

#[test]
fn released_ports_change_hands_only_if_their_service_gives_them_up() {
    use swarm_model::amendment::Amend;
    use swarm_model::edit::Edit;

    let mut log = Log::with_cluster();
    let [a, b] = [1, 2].map(ServiceId::from_raw);
    let on = |name, port| {
        let mut spec = web(name, PublishMode::Ingress);
        spec.task_template.ports[0].published = port;
        spec
    };
    log.apply(Op::CreateService { id: a, spec: on("a", 80) }).expect("new");
    log.apply(Op::CreateService { id: b, spec: on("b", 81) }).expect("new");
    let view = log.machine.view().clone();
    let update =
        |id, spec| Edit::UpdateService { id, version: view.services[&id].meta.version, spec };
    let (release, take) =
        (Edit::Amend(Box::new(Amend::ReleasePorts { service: b })), update(a, on("a", 81)));
    for (edits, is_accepted) in [
        (vec![take.clone(), update(b, on("b", 80))], false),
        (vec![release.clone(), take.clone()], false),
        (vec![release.clone(), take.clone(), update(b, on("b", 81))], false),
        (vec![release, take, update(b, on("b", 80))], true),
    ] {
        let outcome = log.apply(Op::EditAll { edits });
        assert_eq!(outcome.is_ok(), is_accepted, "{outcome:?}");
    }
}
