//! Tests of the steps by which the leader adjusts the voters and learners of the Raft group to the cluster's
//! members.

use super::*;
use std::sync::Arc;
use swarm_model::fuzz::sample;
use swarm_model::id::Incarnation;
use swarm_model::meta::{Revision, Term};
use swarm_raft::Part;

const NOW: Timestamp = Timestamp::from_millis(100_000);

fn ids(raw: &[u128]) -> BTreeSet<NodeId> {
    raw.iter().copied().map(NodeId::from_raw).collect()
}

/// Node 1 as the leader, with all nodes answering.
fn leader() -> Leader {
    let answering = (1..=40).map(NodeId::from_raw).collect();
    Leader {
        leaving: BTreeSet::new(),
        id: NodeId::from_raw(1),
        places: 32,
        answering,
        left_alone: ids(&[]),
        now: NOW,
    }
}

/// A view with the given nodes, which are written in short form: `1m` is a manager, `2w` a worker, `3m-40` a
/// manager that has been down for 40 s, `4x` a witness.
fn view(nodes: &str, removed: &[u128]) -> View {
    let mut view = View::default();
    for word in nodes.split_whitespace() {
        let (name, down) = word.split_once('-').unwrap_or((word, ""));
        let (id, role) = name.split_at(name.len() - 1);
        let id = NodeId::from_raw(id.parse().expect("a number"));
        let down: Option<u64> = down.parse().ok();
        let role = match role {
            "m" => Role::Manager,
            "x" => Role::Witness,
            _ => Role::Worker,
        };
        let mut node = sample::node(id, role);
        node.status.reachability = down.map_or(Reachability::Ready, |_| Reachability::Down);
        node.status.since = Timestamp::from_millis(100_000 - 1000 * down.unwrap_or(0));
        node.status.incarnation = Incarnation::from_raw(1);
        view.nodes.insert(id, Arc::new(node));
    }
    view.removed_nodes = ids(removed).into_iter().collect();
    view.cluster = Some(Arc::new(sample::cluster()));
    view
}

fn group(voters: &[u128], learners: &[u128], joint: bool) -> Status {
    Status {
        part: Part::Leader,
        term: Term(1),
        leader: Some(NodeId::from_raw(1)),
        last_log: Revision(1),
        applied: Revision(1),
        snapshot: None,
        voters: ids(voters),
        learners: ids(learners),
        joint,
        lag: learners.iter().map(|id| (NodeId::from_raw(*id), 0)).collect(),
        quorum_acked: None,
        fault: None,
    }
}

#[test]
fn the_group_follows_the_members_step_by_step() {
    let check = |nodes, removed: &[u128], voters: &[u128], learners: &[u128], expect| {
        let group = group(voters, learners, false);
        let view = view(nodes, removed);
        let step = next_step(&leader(), &view, &group);
        assert_eq!(step, expect, "{nodes} {voters:?} {learners:?}");
    };
    let follow = |id| Some(Step::Follow(NodeId::from_raw(id)));
    let vote = |raw: &[u128]| Some(Step::Vote(ids(raw)));
    let drop = |id| Some(Step::Drop(NodeId::from_raw(id)));
    check("1m", &[], &[1], &[], None);
    check("1m 2w", &[], &[1], &[], follow(2));
    check("1m 2w", &[], &[1], &[2], None);
    // With a second voter, the cluster would not tolerate more failures than with a single voter.
    check("1m 2m", &[], &[1], &[2], None);
    check("1m 2m 3m", &[], &[1], &[2], follow(3));
    check("1m 2m 3m", &[], &[1], &[2, 3], vote(&[1, 2, 3]));
    // A lost voter is replaced after some time, if another manager can take over.
    check("1m 2m 3m-40", &[], &[1, 2, 3], &[], None);
    check("1m 2m 3m-20 4m", &[], &[1, 2, 3], &[4], None);
    check("1m 2m 3m-40 4m", &[], &[1, 2, 3], &[4], vote(&[1, 2, 4]));
    check("1m 2m", &[3], &[1, 2, 3], &[], vote(&[1]));
    check("1m 2m", &[3], &[1], &[2, 3], drop(3));
    // A demoted leader hands over to another voter. If there is no other voter, a voter is added first.
    check("1w 2m 3m 4m", &[], &[1, 2, 3], &[4], Some(Step::HandOver));
    check("1w 2m", &[], &[1], &[2], vote(&[1, 2]));
    check("1w 2m", &[], &[1, 2], &[], Some(Step::HandOver));
    // A witness votes only beside two managers, and is no successor.
    check("1m 3x", &[], &[1], &[3], None);
    check("1m 2m 3x", &[], &[1], &[2, 3], vote(&[1, 2, 3]));
    check("1m 2m-40 3x", &[], &[1, 2, 3], &[], None);
    check("1m 3x", &[2], &[1, 2, 3], &[], vote(&[1]));
    check("1w 2w 3x 4m 5m", &[], &[1, 2, 3], &[4, 5], vote(&[1, 3, 4, 5]));
}

#[test]
fn a_zone_without_a_voter_gets_a_vote_from_a_zone_with_several() {
    let mut view = view("1m 2m 3m 4m", &[]);
    for (id, zone) in [(1, "a"), (2, "a"), (3, "a"), (4, "b")] {
        let id = NodeId::from_raw(id);
        let mut node = Node::clone(&view.nodes[&id]);
        node.spec.labels.insert(ZONE.to_owned(), zone.to_owned());
        view.nodes.insert(id, Arc::new(node));
    }
    let group = group(&[1, 2, 3], &[4], false);
    let at = |seconds| Leader { now: NOW.after(Duration::from_secs(seconds)), ..leader() };
    assert_eq!(next_step(&at(29), &view, &group), None);
    assert!(someone_stands_by(&view, &group), "the standby manager is checked again");
    let step = next_step(&at(30), &view, &group);
    assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 4]))));
}

#[test]
fn no_step_begins_during_another_change() {
    let view = view("1m 2w", &[]);
    let group = group(&[1], &[], true);
    assert_eq!(next_step(&leader(), &view, &group), None);
}

#[test]
fn a_node_that_cannot_become_a_learner_does_not_delay_others() {
    let leader = Leader { left_alone: ids(&[4]), ..leader() };
    let step =
        |group: &Status, removed: &[u128]| next_step(&leader, &view("1m 2m 3m 4m", removed), group);
    assert_eq!(step(&group(&[1], &[2, 3], false), &[]), Some(Step::Vote(ids(&[1, 2, 3]))));
    let full = group(&[1, 2, 3], &[9], false);
    assert_eq!(step(&full, &[9]), Some(Step::Drop(NodeId::from_raw(9))));
}

#[test]
fn a_learner_becomes_a_voter_only_after_it_has_caught_up() {
    let mut group = group(&[1], &[2, 3], false);
    let view = view("1m 2m 3m", &[]);
    let behind = NodeId::from_raw(3);
    for lag in [None, Some(CAUGHT_UP + 1)] {
        group.lag.remove(&behind);
        group.lag.extend(lag.map(|lag| (behind, lag)));
        assert_eq!(next_step(&leader(), &view, &group), None, "{lag:?}");
        assert!(someone_catches_up(&leader(), &view, &group));
    }
    group.lag.insert(behind, CAUGHT_UP);
    let step = next_step(&leader(), &view, &group);
    assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 3]))));
}

#[test]
fn no_voter_loses_its_vote_while_a_manager_comes_back() {
    let check = |nodes, voters: &[u128], caught_up: bool, expect| {
        let mut group = group(voters, &[3], false);
        if !caught_up {
            group.lag.clear();
        }
        assert_eq!(next_step(&leader(), &view(nodes, &[]), &group), expect, "{nodes}");
    };
    check("1m 2m 3m", &[1, 2], false, None);
    check("1m 2m 3m-40", &[1, 2], true, None);
    check("1m 2m 3m", &[1, 2], true, Some(Step::Vote(ids(&[1, 2, 3]))));
    // Node 3 is a worker and can never vote, so the leader does not wait for it.
    check("1m 2m 3w", &[1, 2], true, Some(Step::Vote(ids(&[1]))));
}

#[test]
fn too_many_learners_do_not_delay_changes_of_voters() {
    let nodes: String = (1..=40).map(|id| format!("{id}m ")).collect();
    let learners: Vec<u128> = (2..=33).collect();
    let group = group(&[1], &learners, false);
    let step = next_step(&leader(), &view(&nodes, &[]), &group);
    assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 3, 4, 5]))));
}

#[test]
fn a_returning_manager_becomes_a_learner_before_workers_and_replaces_one() {
    let workers: String = (2..=39).map(|id| format!("{id}w ")).collect();
    let view = view(&format!("1m 40m {workers}"), &[]);
    let step = |learners: &[u128]| next_step(&leader(), &view, &group(&[1], learners, false));
    let (full, manager) = ((2..=33).collect::<Vec<u128>>(), NodeId::from_raw(40));
    assert_eq!(step(&[]), Some(Step::Follow(manager)));
    assert_eq!(step(&full), Some(Step::Drop(NodeId::from_raw(2))));
    assert_eq!(step(&full[1..]), Some(Step::Follow(manager)));
    let more: Vec<u128> = (2..=34).collect();
    assert_eq!(step(&more), Some(Step::Drop(NodeId::from_raw(2))), "there are too many learners");
    // No worker is dropped as a learner to make room for another worker.
    assert_eq!(step(&[&full[1..], &[40]].concat()), None);
}

#[test]
fn a_node_that_is_recorded_as_ready_counts_only_if_it_answers() {
    let check = |nodes, voters: &[u128], learners: &[u128], answering: &[u128], expect| {
        let leader = Leader { answering: ids(answering), ..leader() };
        let step = next_step(&leader, &view(nodes, &[]), &group(voters, learners, false));
        assert_eq!(step, expect, "{nodes}, answering: {answering:?}");
    };
    let five = [1, 2, 3, 4, 5];
    check("1m 2m 3m 4m 5w", &five, &[], &[1, 4, 5], Some(Step::Vote(ids(&[1, 2, 4]))));
    check("1m 2m 3m 4w 5w", &five, &[], &[1, 4, 5], Some(Step::Wait));
    check("1m 2m 3m", &[1], &[2, 3], &[1], None);
    // A voter that is briefly silent keeps its vote.
    check("1m 2m 3m 4m", &[1, 2, 3], &[4], &[1, 2, 4], None);
}
