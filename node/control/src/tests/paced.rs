//! Tests of rollouts by a `RolloutSpec`.

use std::time::Duration;

use swarm_model::id::ServiceId;
use swarm_model::node::{Availability, Reachability};
use swarm_model::rollout::{Replacement, RolloutSpec};
use swarm_model::share::Share;
use swarm_model::task::Task;
use swarm_model::update::Hold;

use crate::availability::{is_available, stalled_by};
use crate::testing::{Cluster, program, spec, template};

fn rolling(surge: u32, unavailable: u32) -> RolloutSpec {
    let [max_surge, max_unavailable] = [surge, unavailable].map(|it| Some(Share::Count(it)));
    RolloutSpec { max_surge, max_unavailable, ..RolloutSpec::default() }
}

fn created(replicas: Option<u32>, rules: RolloutSpec) -> (Cluster, ServiceId) {
    let (mut cluster, mut spec) = (Cluster::new(3), spec("web", replicas, template("old")));
    spec.failover.identity = rules.is_ordered;
    spec.rollout = Some(Box::new(rules));
    let id = cluster.create(spec);
    (cluster, id)
}

fn change(cluster: &mut Cluster, id: ServiceId, program: &str) {
    cluster.settle();
    cluster.update(id, |it| it.task_template = template(program));
}

fn programs(cluster: &Cluster, id: ServiceId) -> Vec<&str> {
    cluster.running(id).into_iter().map(program).collect()
}

/// Runs to the end with one slow agent, and shows `check` the tasks that may have a process after each round.
fn watch(cluster: &mut Cluster, id: ServiceId, mut check: impl FnMut(&[&Task])) {
    for turn in 0..150 {
        cluster.round();
        let tasks: Vec<&Task> =
            cluster.view().tasks_of(id).map(|it| &**it).filter(|it| it.takes_slot()).collect();
        check(&tasks);
        cluster.agents_where(&|it| it.slot.number() % 3 == turn % 3);
    }
    cluster.settle();
}

#[test]
fn a_rollout_uses_its_surge_and_its_unavailable_slots_and_no_more() {
    for (surge, unavailable) in [(1, 0), (0, 1), (2, 1), (1, 3), (6, 0)] {
        let (mut cluster, id) = created(Some(6), rolling(surge, unavailable));
        change(&mut cluster, id, "slow");
        cluster.settle();
        let (most, least) = (6 + surge as usize, 6 - unavailable as usize);
        assert_eq!((cluster.active(id).len(), cluster.running(id).len()), (most, least));
        change(&mut cluster, id, "new");
        watch(&mut cluster, id, |tasks| {
            assert!(tasks.iter().filter(|it| it.is_active()).count() <= most, "{tasks:#?}");
            assert!(tasks.iter().filter(|it| it.takes_work()).count() >= least, "{tasks:#?}");
        });
        assert_eq!(programs(&cluster, id), ["new"; 6]);
        assert!(!cluster.view().services[&id].is_rolling());
    }
}

#[test]
fn a_stuck_rollout_keeps_the_count_of_the_old_version() {
    for (surge, unavailable) in [(1, 0), (0, 1), (2, 1), (4, 0)] {
        let (mut cluster, id) = created(Some(4), rolling(surge, unavailable));
        let nodes: Vec<_> = cluster.view().nodes.keys().copied().collect();
        let check = |cluster: &mut Cluster, replicas: u32| {
            cluster.settle();
            assert_eq!(programs(cluster, id), vec!["old"; (replicas - unavailable) as usize]);
            assert_eq!(cluster.active(id).len(), (replicas + surge) as usize);
        };
        change(&mut cluster, id, "slow");
        check(&mut cluster, 4);
        for _ in 0..2 {
            let old: Vec<_> = cluster.running(id).iter().map(|it| it.id).collect();
            for task in old {
                cluster.fail(task, "evicted");
            }
            check(&mut cluster, 4);
            cluster.update(id, |it| it.task_template.force_update += 1);
        }

        for task in Vec::from_iter(cluster.running(id).iter().map(|it| it.id)) {
            cluster.fail(task, "evicted");
            check(&mut cluster, 4);
        }

        cluster.update_node(nodes[1], |it| it.availability = Availability::Drain);
        check(&mut cluster, 4);
        cluster.reach(nodes[2], Reachability::Down);
        check(&mut cluster, 4);
        assert!(cluster.running(id).iter().all(|it| it.node == Some(nodes[0])));
        cluster.scale(id, 6);
        check(&mut cluster, 6);

        change(&mut cluster, id, "new");
        cluster.settle();
        assert_eq!(programs(&cluster, id), ["new"; 6]);
    }
}

#[test]
fn a_version_that_was_scaled_to_zero_does_not_return() {
    let (mut cluster, id) = created(Some(3), rolling(1, 0));
    cluster.settle();
    cluster.scale(id, 0);
    change(&mut cluster, id, "slow");
    cluster.scale(id, 3);
    cluster.settle();
    assert_eq!(Vec::from_iter(cluster.active(id).into_iter().map(program)), ["slow"; 3]);
}

#[test]
fn an_old_version_that_no_longer_starts_does_not_block_a_rollout() {
    for (surge, unavailable) in [(1, 0), (0, 1)] {
        let (mut cluster, id) = created(Some(3), rolling(surge, unavailable));
        change(&mut cluster, id, "new");
        let old: Vec<_> = cluster.running(id).iter().map(|it| it.id).collect();
        for task in old {
            cluster.fail(task, "evicted");
        }
        for _ in 0..100 {
            cluster.now = cluster.now.after(Duration::from_secs(1));
            cluster.round();
            cluster.agents_where(&|it| program(it) == "new" || !it.is_active());
        }
        assert_eq!(programs(&cluster, id), ["new"; 3]);
        assert!(!cluster.view().services[&id].is_rolling());
    }
}

#[test]
fn recreate_never_has_two_versions_even_with_another_scale() {
    for replicas in [1, 3, 5] {
        let (mut cluster, id) =
            created(Some(3), RolloutSpec { replacement: Replacement::Recreate, ..rolling(0, 0) });
        change(&mut cluster, id, "new");
        cluster.scale(id, replicas);
        watch(&mut cluster, id, |tasks| {
            assert!(tasks.iter().all(|it| program(it) == program(tasks[0])))
        });
        assert_eq!(programs(&cluster, id), vec!["new"; replicas as usize]);
    }
}

#[test]
fn ordered_slots_start_upwards_and_change_and_end_downwards() {
    let (mut cluster, id) =
        created(Some(3), RolloutSpec { is_ordered: true, slot_offset: 4, ..rolling(0, 1) });
    let order = |cluster: &mut Cluster| {
        let mut order = Vec::new();
        watch(cluster, id, |tasks| {
            order.extend(tasks.iter().filter(|it| !it.takes_work()).map(|it| it.slot.number()))
        });
        order.dedup();
        order
    };
    assert_eq!(order(&mut cluster), [5, 6, 7]);
    cluster.update(id, |it| it.update.hold = Some(Hold::UpTo(5)));
    change(&mut cluster, id, "new");
    assert_eq!(order(&mut cluster), [7, 6]);
    let lowest = cluster.running(id)[0].id;
    cluster.fail(lowest, "evicted");
    cluster.settle();
    assert_eq!(programs(&cluster, id), ["old", "new", "new"]);
    cluster.scale(id, 0);
    assert_eq!(order(&mut cluster), [7, 6, 5]);
}

#[test]
fn a_manual_rollout_replaces_only_tasks_that_have_ended() {
    let (mut cluster, id) =
        created(Some(2), RolloutSpec { replacement: Replacement::Manual, ..rolling(0, 0) });
    change(&mut cluster, id, "new");
    let lowest = cluster.running(id)[0].id;
    cluster.fail(lowest, "evicted");
    cluster.settle();
    assert_eq!(programs(&cluster, id), ["new", "old"]);
}

#[test]
fn availability_and_the_deadline_are_recorded_when_their_time_has_come() {
    let (mut cluster, id) = created(
        Some(1),
        RolloutSpec { min_ready_ms: 5000, deadline_ms: Some(60_000), ..rolling(1, 0) },
    );
    let state = |cluster: &mut Cluster, seconds| {
        cluster.now = cluster.now.after(Duration::from_secs(seconds));
        cluster.settle_now();
        let (view, service) = (cluster.view(), &cluster.view().services[&id]);
        (
            view.tasks_of(id).any(|it| is_available(view, service, it)),
            stalled_by(view, service).is_some(),
        )
    };
    assert_eq!([0, 4, 1].map(|it| state(&mut cluster, it).0), [false, false, true]);
    change(&mut cluster, id, "slow");
    assert_eq!([0, 59, 1].map(|it| state(&mut cluster, it).1), [false, false, true]);
    change(&mut cluster, id, "new");
    assert_eq!(state(&mut cluster, 0), (true, false));
    assert_eq!(cluster.running(id).len(), 2);
    state(&mut cluster, 5);
    assert_eq!(programs(&cluster, id), ["new"]);
}

#[test]
fn a_stateless_task_leaves_a_silent_node_at_once() {
    let (mut cluster, id) = created(Some(3), rolling(1, 0));
    cluster.settle();
    let lost = cluster.running(id)[0].node.unwrap();
    cluster.reach(lost, Reachability::Down);
    cluster.settle_now();
    assert_eq!(cluster.running(id).iter().filter(|it| it.node != Some(lost)).count(), 3);
}

#[test]
fn a_global_rollout_includes_paused_nodes_and_skips_silent_ones() {
    let (mut cluster, id) = created(None, rolling(0, 1));
    let nodes: Vec<_> = cluster.view().nodes.keys().copied().collect();
    cluster.update_node(nodes[0], |it| it.availability = Availability::Pause);
    change(&mut cluster, id, "new");
    cluster.reach(nodes[2], Reachability::Down);
    cluster.settle_now();
    assert_eq!(programs(&cluster, id), ["new", "new", "old"]);
    cluster.reach(nodes[2], Reachability::Ready);
    cluster.settle_now();
    assert_eq!(programs(&cluster, id), ["new"; 3]);
}
