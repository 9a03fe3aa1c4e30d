//! Tests drains and high-priority services while leaders change and fail. The result must be the same as with a
//! single leader.
//!
//! The tests compare only the number of running tasks per service, because it is not defined which of several
//! equal tasks is stopped.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use swarm_model::id::ServiceId;
use swarm_model::node::Availability;
use swarm_model::service::Priority;
use swarm_model::view::View;

use super::updating_property::{Fault, fault};
use crate::testing::{Cluster, OFFERED_MEMORY, spec, template, times};
use crate::{Scope, reconcile};

const NODES: usize = 3;
/// Number of tasks that fit on a node.
const ROOM: usize = 4;

/// Two simultaneous events: a node is drained, and a service of higher priority is created.
#[derive(Debug, Clone, Copy)]
struct Case {
    low: u32,
    high: u32,
    drained: usize,
    deadline_ms: u64,
}

fn case() -> impl Strategy<Value = Case> {
    (1u32..13, 0u32..10, 0..NODES, 0u64..5000).prop_map(|(low, high, drained, deadline_ms)| Case {
        low,
        high,
        drained,
        deadline_ms,
    })
}

impl Case {
    /// The expected final numbers of running tasks: of `high`, and of `low`.
    fn end(self) -> (usize, usize) {
        let room = (NODES - 1) * ROOM;
        let high = room.min(self.high as usize);
        (high, (room - high).min(self.low as usize))
    }

    /// Runs the case with these `faults` of leaders. Returns the final numbers of running tasks, like `end`.
    fn run(self, faults: &[Fault]) -> (usize, usize) {
        let mut cluster = Cluster::new(NODES);
        let service = |cluster: &mut Cluster, name, replicas, priority| {
            let mut spec = spec(name, Some(replicas), template("ok"));
            let room = u64::try_from(ROOM).expect("the count is small");
            spec.task_template.resources.reservations.memory.0 = OFFERED_MEMORY.0 / room;
            spec.priority = Priority(priority);
            cluster.create(spec)
        };
        let low = service(&mut cluster, "low", self.low, 10);
        cluster.settle();
        let mut past = vec![cluster.view().clone()];
        let deadline = cluster.now.after(Duration::from_millis(self.deadline_ms));
        let (node, drain) = (cluster.nodes[self.drained], Availability::Drain);
        cluster.drain_by(node, Some(deadline), |spec| spec.availability = drain);
        past.push(cluster.view().clone());
        let high = service(&mut cluster, "high", self.high, 90);
        rest(&mut cluster, past, faults);
        let run = |service: ServiceId| cluster.running(service).len();
        assert_eq!(cluster.running_on(low, node) + cluster.running_on(high, node), 0, "{self:?}");
        (run(high), run(low))
    }
}

/// Calls `reconcile` in rounds until nothing is left to do. Each of the first rounds has one of the `faults`.
/// `past` holds earlier views, for the rounds in which the leader plans from an outdated view.
fn rest(cluster: &mut Cluster, mut past: Vec<View>, faults: &[Fault]) {
    for round in 0..2000 {
        past.push(cluster.view().clone());
        let fault = faults.get(round).copied().unwrap_or(Fault::None);
        let (age, times) = match fault {
            Fault::Behind(rounds) => (rounds, 1),
            Fault::Lost => (0, 0),
            Fault::Twice => (0, 2),
            Fault::None | Fault::Deaf => (0, 1),
        };
        let view = past[past.len().saturating_sub(age + 1)].clone();
        let plan = reconcile(&view, &Scope::everything(), cluster.now, &mut cluster.ids);
        for _ in 0..times {
            cluster.hand_in(&plan, view.revision);
            cluster.check_room();
        }
        let heard = fault != Fault::Deaf && cluster.agents();
        if fault != Fault::None || !plan.changes.is_empty() || heard {
            continue;
        }
        let Some(at) = plan.wake_at() else { return };
        cluster.now = at.max(cluster.now.after(Duration::from_millis(1)));
    }
    panic!("the cluster does not settle: {:#?}", cluster.view().tasks);
}

proptest! {
    #![proptest_config(times(1))]

    #[test]
    fn drains_and_preemptions_have_the_same_result_with_faulty_leaders(
        case in case(), faults in vec(fault(), 0..40),
    ) {
        prop_assert_eq!(case.run(&[]), case.end(), "without faults");
        prop_assert_eq!(case.run(&faults), case.end(), "with faulty leaders");
    }
}
