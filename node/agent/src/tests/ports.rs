//! Free ports of a machine: each task gets its own port, and the task's replacement gets the same port.

use swarm_model::fuzz::sample;
use swarm_model::listen::ListenAddress;
use swarm_model::meta::{Meta, Version};
use swarm_model::port::{ANY, HostPort, Port, Protocol, PublishMode};
use swarm_model::task::Task;

use super::*;

fn port(target: u16, published: u16) -> Port {
    Port { protocol: Protocol::Tcp, target, published, mode: PublishMode::Host }
}

fn publishes(task: u128, ports: &[Port], desired: DesiredState) -> Assignment {
    let mut assignment = assignment(task, "web", desired);
    Arc::make_mut(&mut assignment.template).ports = ports.to_vec();
    assignment
}

/// The port in the environment of a running task. Also checks that the task's status has the same port.
async fn told(machine: &Machine, daemon: &Daemon, task: u128) -> HostPort {
    let status = daemon.until(task, RUNNING).await.expect("the task runs");
    let told = machine.runtime.variable(id(task), "SWARM_PORT_80");
    assert_eq!(told, Some(status.ports[0].published.to_string()));
    status.ports[0].host()
}

#[test(paused)]
async fn each_task_has_its_own_port_until_it_has_ended() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let free = [port(80, ANY)];
    daemon.assign(vec![publishes(1, &free, DesiredState::Running)]).await;
    let first = told(&machine, &daemon, 1).await;
    daemon.assign(vec![publishes(2, &free, DesiredState::Running)]).await;
    let second = told(&machine, &daemon, 2).await;
    assert_ne!(first, second);
    // A port that another task publishes with a fixed number also counts as taken.
    let fixed = port(443, second.number + 1);
    daemon.assign(vec![publishes(3, &[fixed], DesiredState::Running)]).await;
    let status = daemon.until(3, RUNNING).await.expect("the task runs");
    assert!(status.ports.is_empty(), "the status lists only ports that the node chose");
    daemon.assign(vec![publishes(4, &free, DesiredState::Running)]).await;
    assert_eq!(told(&machine, &daemon, 4).await.number, second.number + 2);
    daemon.assign(vec![publishes(1, &free, DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    daemon.assign(vec![publishes(5, &free, DesiredState::Running)]).await;
    assert_eq!(told(&machine, &daemon, 5).await, first);
}

#[test(paused)]
async fn a_task_keeps_its_port_unless_another_program_takes_it_during_a_reboot() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![publishes(1, &[port(80, ANY)], DesiredState::Running)]).await;
    let first = told(&machine, &daemon, 1).await;
    daemon.stop().await;
    // The task itself listens on this port.
    machine.runtime.occupy([first]);
    let daemon = machine.boot().await;
    assert_eq!(told(&machine, &daemon, 1).await, first);
    daemon.stop().await;
    machine.runtime.occupy([]);
    machine.runtime.lose_power();
    let daemon = machine.boot().await;
    assert_eq!(told(&machine, &daemon, 1).await, first);
    daemon.stop().await;
    machine.runtime.occupy([first]);
    machine.runtime.lose_power();
    let daemon = machine.boot().await;
    let moved = told(&machine, &daemon, 1).await;
    assert_ne!(moved, first);
    daemon.stop().await;
    let daemon = machine.boot().await;
    assert_eq!(told(&machine, &daemon, 1).await, moved, "the new port is stored");
}

#[test(paused)]
async fn a_port_that_another_program_takes_before_the_start_is_replaced() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let free = [port(80, ANY)];
    daemon.assign(vec![publishes(1, &free, DesiredState::Ready)]).await;
    let ready = daemon.until(1, Some(ObservedState::Ready)).await.expect("the task is prepared");
    let first = ready.ports[0].host();
    machine.runtime.occupy([first]);
    daemon.assign(vec![publishes(1, &free, DesiredState::Running)]).await;
    let second = told(&machine, &daemon, 1).await;
    assert_ne!(second, first);
    assert_eq!(machine.starts(1), 1, "the task is started only once");
    daemon.stop().await;
    let daemon = machine.boot().await;
    assert_eq!(told(&machine, &daemon, 1).await, second, "the new port is stored");
}

#[test(paused)]
async fn a_port_that_another_program_takes_during_the_start_is_replaced_without_a_failed_task() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![publishes(1, &[port(80, ANY)], DesiredState::Running)]).await;
    let first = told(&machine, &daemon, 1).await;
    machine.runtime.occupy([first]);
    machine.runtime.crash(id(1), 1);
    let status = loop {
        let status = daemon.board.status(id(1)).expect("the task was assigned");
        assert_eq!(status.state, ObservedState::Running, "{status:?}");
        if status.ports[0].host() != first {
            break status;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    };
    assert_eq!(machine.starts(1), 2);
    // The node replaces a task's port only once. Without this limit, a program that exits for another reason could
    // be restarted forever.
    machine.runtime.occupy([first, status.ports[0].host()]);
    machine.runtime.crash(id(1), 1);
    let end = daemon.until(1, Some(ObservedState::Rejected)).await.expect("the task was assigned");
    assert!(end.error.contains("in use by another program"), "{}", end.error);
    // A program that exits after running for a while has bound its port successfully, so the port is not the
    // cause.
    daemon.assign(vec![publishes(2, &[port(81, ANY)], DesiredState::Running)]).await;
    let running = daemon.until(2, RUNNING).await.expect("the task was assigned");
    tokio::time::sleep(Duration::from_secs(90)).await;
    machine.runtime.occupy([running.ports[0].host()]);
    machine.runtime.crash(id(2), 1);
    daemon.until(2, FAILED).await;
}

#[test(paused)]
async fn a_node_where_another_program_has_a_fixed_port_rejects_the_task() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let web = port(80, 8080);
    for (task, taken, state) in [
        (1, vec![web.host()], ObservedState::Rejected),
        (2, vec![port(80, 8081).host()], ObservedState::Failed),
    ] {
        daemon.assign(vec![publishes(task, &[web], DesiredState::Running)]).await;
        daemon.until(task, RUNNING).await;
        machine.runtime.occupy(taken);
        machine.runtime.crash(id(task), 98);
        let end = daemon.until(task, Some(state)).await.expect("the task was assigned");
        let is_named =
            end.error.contains("port 8080/tcp is in use by another program of this node");
        assert_eq!(is_named, state == ObservedState::Rejected, "{}", end.error);
        assert!(end.error.contains("exit code 98"), "{}", end.error);
    }
}

#[test(paused)]
async fn a_task_in_a_network_is_rejected_if_another_program_has_its_host_port() {
    let foreign = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let taken = port(80, foreign.local_addr().expect("the listener is bound").port());
    let machine = Machine::new();
    machine.runtime.occupy([taken.host()]);
    let mut daemon = machine.boot().await;
    let joined = |task: u128, published: Port| {
        let mut asked = publishes(task, &[published], DesiredState::Running);
        asked.addresses.insert(Default::default(), [10, 0, 0, 2].into());
        asked
    };
    let ingress = Port { mode: PublishMode::Ingress, ..taken };
    let bound = |task: u128, last: u8| {
        let mut asked = joined(task, taken);
        let address = ListenAddress::new(taken, [127, 0, 0, last].into());
        Arc::make_mut(&mut asked.template).listen_addresses.push(address);
        asked
    };
    daemon.assign(vec![joined(1, taken), joined(2, ingress), bound(3, 2), bound(4, 1)]).await;
    daemon.until(4, Some(ObservedState::Rejected)).await;
    let end = daemon.until(1, Some(ObservedState::Rejected)).await.expect("the task was assigned");
    let expect = format!("port {} is in use by another program of this node (", taken.host());
    assert!(end.error.starts_with(&expect), "{}", end.error);
    assert_eq!(machine.starts(1), 0);
    // The other nodes serve an ingress port, so the task is still useful here.
    daemon.until(2, RUNNING).await;
    // The other program does not listen on this task's address.
    daemon.until(3, RUNNING).await;
}

#[test(paused)]
async fn a_replacement_gets_the_port_that_the_cluster_has_recorded() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    let mut status = sample::status(ObservedState::Failed);
    status.ports = vec![port(80, 31_999)];
    let next = publishes(2, &[port(80, ANY)], DesiredState::Running);
    let before = Task {
        id: id(1),
        meta: Meta::default(),
        service: next.service,
        slot: next.slot,
        node: Some(NodeId::from_raw(1)),
        template_version: Version(1),
        template: next.template.clone(),
        desired: DesiredState::Shutdown,
        status,
        not_before: None,
        restart: Default::default(),
        eviction: None,
        update: None,
        ran_at: None,
        amendment: None,
    };
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(before));
    daemon.assign(vec![next]).await;
    assert_eq!(told(&machine, &daemon, 2).await.number, 31_999);
}
