//! Ends that the disk does not store.

use swarm_model::fuzz::{assigned, sample};
use swarm_model::meta::Meta;
use swarm_model::service::{Service, ServiceMode};
use swarm_state::store::disk::{Fault, FaultKind};
use tokio::time::sleep;

use super::*;

/// A machine that runs task 1. The replica lacks the task, so it counts as one that must not run twice.
async fn running() -> (Machine, Daemon) {
    let machine = Machine::new();
    let mut daemon = machine.boot().await;
    daemon.assign(vec![assignment(1, "db", DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    (machine, daemon)
}

/// Puts task 1 into the replica, with a service that has neither state nor identity.
pub(super) fn record_stateless(machine: &Machine) {
    let task = assigned::task(1, "web");
    let service = Service {
        id: task.service,
        meta: Meta::default(),
        spec: Arc::new(sample::service(ServiceMode::Replicated { replicas: 1 })),
        previous_spec: None,
        template_version: task.template_version,
        template: task.template.clone(),
        removing: false,
        update: None,
        schedule: None,
        scaling: None,
        created_by: None,
    };
    machine.views.send_modify(|view| {
        Arc::make_mut(view).put_service(service);
        Arc::make_mut(view).put_task(task);
    });
}

/// An assignment that is larger than the space that the table has reserved.
fn large(desired: DesiredState) -> Assignment {
    let mut made = assignment(1, "db", desired);
    made.service_labels.insert("large".to_owned(), "x".repeat(900_000));
    made
}

fn assert_unreported(daemon: &Daemon) {
    let status = daemon.board.status(id(1)).expect("a status");
    assert!(!status.state.is_terminal() && !status.runs(), "{status:?}");
    assert!(status.message.contains("its disk is full or broken"), "{status:?}");
}

#[test(paused)]
async fn an_end_is_not_reported_after_a_failed_sync() {
    let (machine, mut daemon) = running().await;
    machine.disk.inject(Fault { kind: FaultKind::Sync, after: 0 });
    daemon.assign(vec![assignment(1, "db", DesiredState::Remove)]).await;
    sleep(REWRITE * 3).await;
    assert!(machine.runtime.running().is_empty());
    assert_unreported(&daemon);
}

#[test(paused)]
async fn on_a_full_disk_an_end_is_reported_once_it_is_stored_or_the_task_is_removed() {
    for is_removed in [false, true] {
        let (machine, mut daemon) = running().await;
        machine.disk.set_free(Some(0));
        daemon.assign(vec![large(DesiredState::Shutdown)]).await;
        sleep(REWRITE * 3).await;
        assert_unreported(&daemon);
        if is_removed {
            daemon.assign(vec![large(DesiredState::Remove)]).await;
        } else {
            machine.disk.set_free(None);
        }
        daemon.until(1, SHUTDOWN).await;
    }
}
