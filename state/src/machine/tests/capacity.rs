//! Tasks that a plan places on nodes without enough free resources.

use swarm_model::resources::Resources;
use swarm_model::units::{Bytes, MilliCpu};

use super::*;

/// The resources of node 1.
fn offer() -> Resources {
    let generic = BTreeMap::from([("gpu".to_owned(), 2)]);
    Resources { generic, ..Resources::new(MilliCpu(1000), Bytes(100)) }
}

/// A cluster with node 1 and the service `web`. `change` edits the service's task template, to set what each task
/// needs on the node.
fn world(change: impl FnOnce(&mut TaskTemplate)) -> Log {
    let mut log = Log::with_cluster();
    let description = NodeDescription { resources: offer(), ..Default::default() };
    let (id, incarnation, addr) = (NodeId::from_raw(1), Incarnation::default(), String::new());
    log.apply(Op::DescribeNode { id, incarnation, description, addr }).expect("a member");
    let mut web = spec("web", 3);
    change(&mut web.task_template);
    log.apply(Op::CreateService { id: ServiceId::from_raw(7), spec: web }).expect("new");
    log
}

fn place(log: &mut Log, id: u128, slot: u32) -> Outcome {
    let version = log.machine.view().services[&ServiceId::from_raw(7)].template_version;
    let Decision::CreateTask(new) = new_task(id, 7, version, Some(1)) else {
        unreachable!("`new_task` creates a task")
    };
    let slot = Slot::Replica(slot);
    log.plan(Decision::CreateTask(Box::new(NewTask { slot, ..*new })))
}

#[test]
fn a_node_takes_as_many_tasks_as_fit_on_it() {
    let check = |change: &dyn Fn(&mut TaskTemplate), fit: u32| {
        let mut log = world(change);
        for slot in 1..=fit {
            assert_eq!(place(&mut log, slot.into(), slot), APPLIED);
        }
        assert_eq!(place(&mut log, 50, fit + 1), REFUSED);
        log.apply(report(1, 1, ObservedState::Failed)).expect("reported");
        assert_eq!(place(&mut log, 51, fit + 1), APPLIED, "an ended task frees its resources");
    };
    check(&|it| it.resources.reservations.memory.0 = 50, 2);
    check(&|it| it.resources.reservations.cpu.0 = 400, 2);
    check(&|it| it.resources.reservations.generic = [("gpu".to_owned(), 1)].into(), 2);
    check(&|it| it.placement.max_replicas_per_node = 1, 1);
    check(&|it| it.ports = swarm_model::fuzz::sample::template().ports, 1);
}

#[test]
fn waiting_task_is_not_assigned_to_a_node_that_is_full_by_now() {
    let mut log = world(|it| it.resources.reservations.memory.0 = 60);
    let version = log.machine.view().services[&ServiceId::from_raw(7)].template_version;
    assert_eq!(log.plan(new_task(50, 7, version, None)), APPLIED);
    assert_eq!(place(&mut log, 51, 2), APPLIED);
    let assign = |log: &Log| Decision::Assign {
        replaces: None,
        task: TaskId::from_raw(50),
        version: log.task(50).meta.version,
        node: NodeId::from_raw(1),
    };
    let decision = assign(&log);
    assert_eq!(log.plan(decision), REFUSED);
    log.apply(report(1, 51, ObservedState::Complete)).expect("reported");
    let decision = assign(&log);
    assert_eq!(log.plan(decision), APPLIED);
}
