//! Tasks that wait for their node, for their predecessor, or until they listen.

use swarm_model::lifecycle::NOT_LISTENING;
use swarm_model::port::{ANY, Port, Protocol, PublishMode};
use swarm_model::restart::RestartCondition;
use swarm_runtime::Condition;
use tokio::time::sleep;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

fn not_ready() -> Failure {
    Failure::NodeNotReady { why: "the data plane has no rules yet".to_owned() }
}

fn publishes(task: u128, published: u16, desired: DesiredState) -> Assignment {
    let mut made = assignment(task, "web", desired);
    let port = Port { protocol: Protocol::Tcp, target: 80, published, mode: PublishMode::Host };
    Arc::make_mut(&mut made.template).ports = vec![port];
    made
}

#[test(paused)]
async fn a_task_waits_for_its_node_and_uses_up_no_attempt() {
    let full = Failure::DiskFull { what: "create run directory".to_owned() };
    for (behaviour, state, word) in [
        (Behaviour::Rejected(not_ready()), ObservedState::Preparing, "data plane"),
        (Behaviour::Rejected(full), ObservedState::Preparing, "disk full"),
        (Behaviour::FailsToStart(not_ready()), ObservedState::Starting, "data plane"),
    ] {
        let machine = Machine::new();
        machine.runtime.program("web", behaviour);
        let mut daemon = machine.boot().await;
        let mut once = assignment(1, "web", DesiredState::Running);
        Arc::make_mut(&mut once.template).restart_policy.condition = RestartCondition::None;
        daemon.assign(vec![once]).await;
        sleep(MINUTE).await;
        let waits = daemon.board.status(id(1)).expect("a status");
        assert!(waits.state == state && waits.error.contains(word), "{waits:?}");
        daemon.board.take(10);
        sleep(MINUTE).await;
        assert_eq!(daemon.board.take(10), [], "the attempts cause reports");
        machine.runtime.program("web", Behaviour::Runs);
        let runs = daemon.until(1, RUNNING).await.expect("a status");
        assert_eq!((runs.error.as_str(), runs.restarts), ("", None));
    }
}

#[test(paused)]
async fn a_restored_cluster_learns_that_a_task_of_its_backup_waits() {
    let machine = Machine::new();
    machine.runtime.program("web", Behaviour::Rejected(not_ready()));
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "web", DesiredState::Running)]).await;
    // The replica arrives after the assignment.
    sleep(MINUTE).await;
    let mut recorded = swarm_model::fuzz::assigned::task(1, "web");
    recorded.status.state = ObservedState::Running;
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(recorded));
    sleep(2 * MINUTE).await;
    let waits = daemon.board.status(id(1)).expect("a status");
    assert!(
        Some(waits.state) == RUNNING && !waits.runs() && waits.error.contains("data plane"),
        "{waits:?}"
    );

    machine.runtime.program("web", Behaviour::Runs);
    sleep(2 * MINUTE).await;
    assert!(daemon.board.status(id(1)).is_some_and(|it| it.runs()));
}

#[test(paused)]
async fn after_a_reboot_the_leader_learns_that_a_task_waits() {
    let machine = runs_two_without_a_daemon().await;
    let mut recorded = swarm_model::fuzz::assigned::task(1, "web");
    recorded.status.state = ObservedState::Running;
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(recorded));
    machine.runtime.lose_power();
    machine.runtime.program("web", Behaviour::Rejected(not_ready()));
    let mut daemon = machine.boot().await;
    sleep(MINUTE).await;
    let waits = daemon.until(1, RUNNING).await.expect("a status");
    assert!(!waits.runs() && waits.error.contains("data plane"), "{waits:?}");
    daemon.assign(vec![assignment(2, "web", DesiredState::Shutdown)]).await;
    daemon.until(2, SHUTDOWN).await;
    machine.runtime.program("web", Behaviour::Runs);
    sleep(MINUTE).await;
    let runs = daemon.board.status(id(1)).expect("a status");
    assert!(runs.runs() && runs.restarts.is_none(), "{runs:?}");
}

#[test(paused)]
async fn a_task_without_a_run_directory_does_not_count_as_running_while_it_waits() {
    let machine = runs_two_without_a_daemon().await;
    let mut recorded = swarm_model::fuzz::assigned::task(1, "web");
    recorded.status.state = ObservedState::Running;
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(recorded));
    machine.runtime.lose_power();
    machine.runtime.remove(id(1)).await.expect("the task has ended");
    machine.runtime.program("web", Behaviour::Rejected(not_ready()));
    let daemon = machine.boot().await;
    sleep(MINUTE).await;
    let seen = daemon.board.overlay(&machine.views.borrow());
    let waits = &seen.tasks[&id(1)].status;
    assert!(!waits.runs() && waits.error.contains("data plane"), "{waits:?}");
}

#[test(paused)]
async fn a_task_counts_as_running_once_it_listens() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::WellAfter(Duration::from_secs(2)));
    let mut daemon = machine.boot().await;
    let assigned = Instant::now();
    daemon.assign(vec![publishes(1, 8080, DesiredState::Running)]).await;
    let runs = daemon.until(1, RUNNING).await.expect("a status");
    assert!((2000..2300).contains(&assigned.elapsed().as_millis()), "{:?}", assigned.elapsed());
    assert!(runs.is_ready() && runs.error.is_empty() && runs.health.is_none(), "{runs:?}");
}

#[test(paused)]
async fn a_task_that_does_not_listen_runs_with_a_warning_until_it_does() {
    let machine = Machine::new();
    machine.runtime.condition("web", Condition::WellAfter(MINUTE));
    let mut daemon = machine.boot().await;
    daemon.assign(vec![publishes(1, 8080, DesiredState::Running)]).await;
    let runs = daemon.until(1, RUNNING).await.expect("a status");
    assert!(runs.message == NOT_LISTENING && runs.error.contains("port 80"), "{runs:?}");
    sleep(MINUTE * 2).await;
    assert_eq!(daemon.board.status(id(1)).expect("a status").error, "");
}

#[test(paused)]
async fn a_ready_task_beside_its_predecessor_starts_nothing_and_inherits_the_chosen_port() {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![publishes(1, ANY, DesiredState::Running)]).await;
    let old = daemon.until(1, RUNNING).await.expect("a status");
    let mut recorded = swarm_model::fuzz::assigned::task(1, "web");
    (recorded.service, recorded.slot) = (ServiceId::from_raw(9), Slot::Replica(1));
    (recorded.node, recorded.status) = (Some(NodeId::from_raw(1)), old.clone());
    machine.views.send_modify(|view| Arc::make_mut(view).put_task(recorded));
    machine.runtime.occupy(old.ports.iter().map(Port::host));
    daemon.assign(vec![publishes(2, ANY, DesiredState::Ready)]).await;
    daemon.until(2, Some(ObservedState::Ready)).await;
    assert_eq!(machine.runtime.running(), BTreeSet::from([id(1)]));
    daemon.assign(vec![publishes(1, ANY, DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    machine.runtime.occupy([]);
    daemon.assign(vec![publishes(2, ANY, DesiredState::Running)]).await;
    assert_eq!(daemon.until(2, RUNNING).await.expect("a status").ports, old.ports);
}
