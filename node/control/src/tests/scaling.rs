//! Tests of scaling: a service gets the desired number of replicas, new replicas take the lowest free slots, and
//! surplus replicas are stopped.

use std::collections::BTreeSet;

use swarm_model::command::Op;
use swarm_model::node::Availability;
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;

use crate::testing::{Cluster, spec, template};
use crate::{CHANGES_MAX, Scope, reconcile};

fn slots(cluster: &Cluster, service: swarm_model::id::ServiceId) -> BTreeSet<Slot> {
    cluster.running(service).iter().map(|task| task.slot).collect()
}

#[test]
fn a_service_gets_its_replicas_in_one_round() {
    let mut cluster = Cluster::new(3);
    let web = cluster.create(spec("web", Some(6), template("ok")));
    let plan = cluster.round();
    assert_eq!(plan.changes.len(), 6);
    cluster.settle();
    assert_eq!(slots(&cluster, web), (1..=6).map(Slot::Replica).collect());
    for node in cluster.nodes.clone() {
        assert_eq!(cluster.running_on(web, node), 2);
    }
}

#[test]
fn the_same_view_gives_no_second_plan() {
    let mut cluster = Cluster::new(3);
    cluster.create(spec("web", Some(6), template("ok")));
    cluster.round();
    let again =
        reconcile(&cluster.view().clone(), &Scope::everything(), cluster.now, &mut cluster.ids);
    assert_eq!(again.changes, []);
}

#[test]
fn scaling_down_frees_idle_slots_first_and_then_slots_on_the_fullest_nodes() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(4), template("ok")));
    cluster.settle();
    let idle = cluster.active(web)[1].id;
    cluster.scale(web, 5);
    cluster.round();
    // Slot 5 is not running yet, and the task of slot 2 has just failed.
    cluster.report(idle, ObservedState::Failed);
    cluster.scale(web, 3);
    cluster.round();
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 3);
    assert!(!slots(&cluster, web).contains(&Slot::Replica(5)));
    cluster.scale(web, 2);
    cluster.settle();
    for node in cluster.nodes.clone() {
        assert_eq!(cluster.running_on(web, node), 1);
    }
    assert_eq!(cluster.view().tasks_of(web).count(), 2, "freed slots keep no history");
}

#[test]
fn scaling_down_frees_the_fullest_zone_then_its_fullest_rack_then_the_fullest_node() {
    // Zone a is node 0, zone b has all others: rack 1 is node 1, rack 2 is nodes 2 to 5.
    let mut cluster = Cluster::new(6);
    for (at, (zone, rack)) in
        [("a", "1"), ("b", "1"), ("b", "2"), ("b", "2"), ("b", "2"), ("b", "2")].iter().enumerate()
    {
        let node = cluster.nodes[at];
        cluster.update_node(node, |spec| {
            spec.labels.insert("zone".into(), (*zone).into());
            spec.labels.insert("rack".into(), (*rack).into());
        });
    }
    let mut nested = template("ok");
    for wish in ["spread=node.labels.zone", "spread=node.labels.rack"] {
        nested.placement.preferences.extend(wish.parse().ok());
    }
    let web = cluster.create(spec("web", Some(14), nested));
    cluster.settle();
    let mut counts = Vec::new();
    for count in [14, 12, 9, 6, 3] {
        cluster.scale(web, count);
        cluster.settle();
        let on = |node| cluster.running_on(web, node);
        let zones = cluster.nodes.iter().map(|node| on(*node)).collect::<Vec<_>>();
        counts.push((zones[0], zones[1], zones[2..].iter().sum::<usize>()));
        assert!(zones[2..].iter().max() <= zones[2..].iter().min().map(|least| least + 1).as_ref());
    }
    assert_eq!(counts, [(7, 4, 3), (6, 3, 3), (5, 2, 2), (3, 2, 1), (2, 1, 0)]);
}

#[test]
fn scaling_down_keeps_the_tasks_that_binpack_and_affinities_prefer() {
    for preference in ["binpack", "affinity=node.labels.zone==z1"] {
        let mut cluster = Cluster::new(2);
        let (other, preferred) = (cluster.nodes[0], cluster.nodes[1]);
        let mut limited = template("ok");
        limited.placement.max_replicas_per_node = 4;
        limited.placement.preferences.push(preference.parse().expect("a preference"));
        // The lowest slots start on the other node.
        cluster.update_node(preferred, |spec| spec.availability = Availability::Pause);
        let web = cluster.create(spec("web", Some(2), limited));
        cluster.settle();
        cluster.update_node(preferred, |spec| spec.availability = Availability::Active);
        cluster.update_node(other, |spec| spec.availability = Availability::Pause);
        cluster.scale(web, 6);
        cluster.settle();
        cluster.update_node(other, |spec| spec.availability = Availability::Active);
        cluster.scale(web, 4);
        cluster.settle();
        assert_eq!(
            [other, preferred].map(|it| cluster.running_on(web, it)),
            [0, 4],
            "{preference}"
        );
    }
}

#[test]
fn slot_that_is_needed_again_waits_for_its_old_task_to_end() {
    let mut cluster = Cluster::new(1);
    let web = cluster.create(spec("web", Some(2), template("ok")));
    cluster.settle();
    cluster.scale(web, 1);
    cluster.round();
    cluster.scale(web, 2);
    assert_eq!(cluster.round().changes, []);
    cluster.settle();
    assert_eq!(slots(&cluster, web), [1, 2].map(Slot::Replica).into());
}

#[test]
fn removed_service_stops_its_tasks_and_is_then_deleted() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(4), template("ok")));
    cluster.settle();
    cluster.apply(Op::RemoveService { id: web }).expect("the service exists");
    cluster.settle();
    assert!(cluster.view().tasks.is_empty());
    assert!(cluster.view().services.is_empty());
}

#[test]
fn removed_service_without_tasks_is_deleted_at_once() {
    let mut cluster = Cluster::new(1);
    let node = cluster.nodes[0];
    cluster.drain(node);
    let web = cluster.create(spec("web", Some(4), template("ok")));
    cluster.round();
    cluster.apply(Op::RemoveService { id: web }).expect("the service exists");
    cluster.settle();
    assert!(cluster.view().tasks.is_empty() && cluster.view().services.is_empty());
}

#[test]
fn large_change_is_split_into_plans_of_limited_size() {
    let mut cluster = Cluster::new(3);
    let count = u32::try_from(CHANGES_MAX).expect("the limit is small") * 2 + 500;
    let web = cluster.create(spec("web", Some(count), template("ok")));
    let plan = cluster.round();
    assert_eq!(plan.changes.len(), CHANGES_MAX);
    assert_eq!(plan.left, [web].into(), "the rest is for the next plan");
    assert_eq!(cluster.round().changes.len(), CHANGES_MAX);
    assert_eq!(cluster.round().changes.len(), 500);
    assert_eq!(cluster.active(web).len(), 2500);
}
