//! Tests plans that a leader made from an outdated view, which lacks other leaders' decisions. Outdated changes
//! are refused, and the decision is made again.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::service::Priority;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use super::property::{Shape, shape};
use crate::testing::{Cluster, OFFERED_MEMORY, spec, template, times};
use crate::{Scope, reconcile};

#[test]
fn leader_that_does_not_know_its_predecessors_plan_overcommits_no_node() {
    let mut cluster = Cluster::new(1);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let first = cluster.create(spec("first", Some(1), heavy.clone()));
    let (old, then) = (cluster.plan(), cluster.view().revision);
    let mut important = spec("important", Some(1), heavy);
    important.priority = Priority(90);
    let important = cluster.create(important);
    let (new, later) = (cluster.plan(), cluster.view().revision);
    cluster.hand_in(&old, then);
    cluster.check();
    cluster.hand_in(&new, later);
    cluster.check();
    cluster.settle();
    assert_eq!((cluster.running(first).len(), cluster.running(important).len()), (0, 1));
}

#[test]
fn failure_is_counted_although_another_leader_already_replaced_the_task() {
    let mut cluster = Cluster::new(1);
    let mut heavy = template("ok");
    heavy.resources.reservations.memory = OFFERED_MEMORY;
    let web = cluster.create(spec("web", Some(1), heavy.clone()));
    cluster.settle_now();
    cluster.report(cluster.running(web)[0].id, ObservedState::Failed);
    let (restart, then) = (cluster.plan(), cluster.view().revision);
    let other = cluster.create(spec("other", Some(1), heavy));
    let scope = Scope { services: [other].into(), ..Scope::default() };
    let takes_over = reconcile(&cluster.view().clone(), &scope, cluster.now, &mut cluster.ids);
    cluster.hand_in(&takes_over, cluster.view().revision);
    cluster.hand_in(&restart, then);
    cluster.check();
    cluster.settle_now();
    assert_eq!(
        cluster.active(web)[0].restart.attempts,
        1,
        "the failure counts, although another leader noticed it first"
    );
}

/// Something that happens in the cluster before a leader makes its next plan.
#[derive(Debug, Clone, Copy)]
enum Step {
    Create(Option<u32>, Shape, u8),
    Update(usize, Shape),
    Scale(usize, u32),
    End(usize),
    Reach(usize, Reachability),
    Elapse(u64),
    Nothing,
}

fn step() -> impl Strategy<Value = Step> {
    let at = 0usize..100;
    let replicas = prop_oneof![6 => (1u32..9).prop_map(Some), 1 => Just(None)];
    let reach = prop_oneof![Just(Reachability::Down), Just(Reachability::Ready)];
    // A shape is a set of properties for a generated service. Some shapes reserve only generic resources, such as
    // devices, and no memory or CPU. Without such shapes, memory and CPU would run out before the devices do.
    let shape = || {
        let shape = || shape().prop_map(Shape::that_runs);
        prop_oneof![shape(), shape().prop_map(Shape::counted_alone)]
    };
    prop_oneof![
        3 => (replicas, shape(), 48u8..53)
            .prop_map(|(replicas, shape, priority)| Step::Create(replicas, shape, priority)),
        2 => (at.clone(), shape()).prop_map(|(at, shape)| Step::Update(at, shape)),
        2 => (at.clone(), 0u32..9).prop_map(|(at, count)| Step::Scale(at, count)),
        2 => at.clone().prop_map(Step::End),
        1 => (at, reach).prop_map(|(at, reach)| Step::Reach(at, reach)),
        1 => (0u64..3000).prop_map(Step::Elapse),
        3 => Just(Step::Nothing),
    ]
}

/// The element of `all` at index `at`, modulo the length. `None` if `all` is empty.
fn one<T: Copy>(all: &[T], at: usize) -> Option<T> {
    all.get(at.checked_rem(all.len())?).copied()
}

fn take(cluster: &mut Cluster, step: Step, number: usize) {
    let services: Vec<ServiceId> = cluster.view().services.keys().copied().collect();
    match step {
        Step::Create(replicas, shape, priority) => {
            let mut spec = spec(&format!("s{number}"), replicas, shape.template());
            spec.priority = Priority(priority);
            cluster.create(spec);
        }
        Step::Update(at, shape) => {
            one(&services, at).into_iter().for_each(|id| {
                cluster.update(id, |spec| spec.task_template = shape.template());
            });
        }
        Step::Scale(at, count) => {
            one(&services, at).into_iter().for_each(|id| cluster.scale(id, count));
        }
        Step::End(at) => {
            let tasks = cluster.view().tasks.values().filter(|task| task.holds_node());
            let tasks: Vec<_> = tasks.map(|task| task.id).collect();
            let ended = one(&tasks, at);
            ended.into_iter().for_each(|id| cluster.report(id, ObservedState::Failed));
        }
        Step::Reach(at, reach) => cluster.reach(cluster.nodes[at % 3], reach),
        Step::Elapse(millis) => cluster.now = cluster.now.after(Duration::from_millis(millis)),
        Step::Nothing => {}
    }
}

proptest! {
    #![proptest_config(times(2))]

    #[test]
    fn no_node_is_overcommitted_by_leaders_with_old_views(
        steps in vec((step(), prop::option::of(1usize..6), any::<bool>()), 0..40),
    ) {
        let mut cluster = Cluster::new(3);
        let mut past: Vec<View> = Vec::new();
        for (number, (step, behind, heard)) in steps.into_iter().enumerate() {
            past.push(cluster.view().clone());
            take(&mut cluster, step, number);
            let view = match behind {
                Some(rounds) => past[past.len().saturating_sub(rounds)].clone(),
                None => cluster.view().clone(),
            };
            let plan = reconcile(&view, &Scope::everything(), cluster.now, &mut cluster.ids);
            cluster.hand_in(&plan, view.revision);
            cluster.check_room();
            if heard {
                cluster.agents();
            }
        }
        let now = cluster.now;
        cluster.lead_anew(now);
        for node in cluster.nodes.clone() {
            cluster.reach(node, Reachability::Ready);
        }
        cluster.settle();
    }
}
