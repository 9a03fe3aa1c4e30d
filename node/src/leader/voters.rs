//! Adjusts the learners and voters of the consensus group to the members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::view::View;
use swarm_raft::Status;
use swarm_raft::membership::{Candidate, REPLACE_AFTER, choose_voters};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::core::Core;
use crate::leader::leadership::ReadmissionRequest;

/// Pause after a failed change.
const RETRY: Duration = Duration::from_millis(500);
/// Pause before another attempt to add a node as a learner.
const FOLLOW_AGAIN: Duration = Duration::from_secs(5);
/// A learner with a larger lag in records does not become a voter yet: it would count for the majority without
/// contributing to it.
const CAUGHT_UP: u64 = 4096;
/// Interval for checking whether a learner has caught up.
const LOOK: Duration = Duration::from_millis(50);
/// The label with a node's failure domain.
const ZONE: &str = "zone";

/// One step towards the desired group.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Add a member as a learner.
    Follow(NodeId),
    /// Set the voters.
    Vote(BTreeSet<NodeId>),
    /// Hand over the leadership, because this node should no longer be a voter.
    HandOver,
    /// Remove a node from the group, because it was removed from the cluster or has to make room for a manager.
    Drop(NodeId),
}

/// Adjusts the group until the term ends.
pub(super) async fn run(core: &Core, mut requests: mpsc::Receiver<ReadmissionRequest>) {
    let mut views = core.consensus.views();
    let mut status = core.consensus.status();
    let mut refused = BTreeMap::new();
    let (mut request, mut tried) = (None, None);
    loop {
        if let Some(request) = request.take().or_else(|| requests.try_recv().ok()) {
            expel(core, request).await;
            continue;
        }
        let view = views.borrow_and_update().clone();
        let mut group = status.borrow_and_update().clone();
        group.lag = core.consensus.status_now().lag;
        refused.retain(|_, until| *until > Instant::now());
        let left_alone = refused.keys().copied().collect();
        let places = core.consensus.max_learners();
        let step = next_step(core.id, places, &view, &group, &left_alone, core.clock.now());
        if let Some(step) = step {
            let again = tried.as_ref() == Some(&step);
            if !again {
                tracing::info!(?step, "changing the consensus group");
            }
            match (take(core, &view, &step).await, &step) {
                (Ok(()), _) => {}
                // A failure to add a learner must not delay changes of voters and removals.
                (Err(error), Step::Follow(node)) => {
                    tracing::info!(node_id = %node, %error, "cannot add a learner yet");
                    refused.insert(*node, Instant::now() + FOLLOW_AGAIN);
                }
                (Err(error), Step::Vote(_) | Step::HandOver | Step::Drop(_)) => {
                    if !again {
                        tracing::info!(?step, %error, "cannot change the consensus group yet");
                    }
                    tokio::time::sleep(RETRY).await;
                }
            }
            tried = Some(step);
            continue;
        }
        tried = None;
        tokio::select! {
            next = requests.recv() => {
                if next.is_none() { return }
                request = next;
            }
            () = tokio::time::sleep(LOOK), if someone_catches_up(&view, &group) => {}
            () = tokio::time::sleep(FOLLOW_AGAIN), if !refused.is_empty() => {}
            changed = views.wait_for(|new| concerns_voters(new, &view)) => {
                if changed.is_err() { return }
            }
            changed = status.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(REPLACE_AFTER),
                if someone_is_gone(&view) || someone_stands_by(&view, &group) => {}
        }
    }
}

/// Answers a request; the node may have given up in the meantime and then asks again.
async fn expel(core: &Core, request: ReadmissionRequest) {
    let expelled = core.consensus.expel(request.node).await;
    if let Err(error) = &expelled {
        tracing::info!(node_id = %request.node, %error, "cannot readmit a node yet");
    }
    drop(request.answer.send(expelled));
}

fn is_caught_up(group: &Status, node: NodeId) -> bool {
    group.lag.get(&node).is_some_and(|lag| *lag <= CAUGHT_UP)
}

/// Whether a manager is a learner that may become a voter when it has caught up.
fn someone_catches_up(view: &View, group: &Status) -> bool {
    let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    let mut following = managers.filter(|node| group.learners.contains(&node.id));
    following.any(|node| !is_caught_up(group, node.id))
}

fn someone_is_gone(view: &View) -> bool {
    view.nodes.values().any(|node| node.status.reachability == Reachability::Down)
}

/// Whether a manager is a learner that may become a voter for its zone after it has been reachable for long
/// enough.
fn someone_stands_by(view: &View, group: &Status) -> bool {
    let mut managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    managers.any(|node| group.learners.contains(&node.id))
}

fn concerns_voters(new: &View, old: &View) -> bool {
    !new.nodes.ptr_eq(&old.nodes) || max_voters(new) != max_voters(old)
}

fn max_voters(view: &View) -> usize {
    let most = view.cluster.as_ref().map_or(1, |cluster| cluster.spec.max_voters);
    usize::try_from(most).unwrap_or(1)
}

/// The next step, if any. The group has room for `places` learners besides the voters. Pure.
fn next_step(
    me: NodeId,
    places: usize,
    view: &View,
    group: &Status,
    left_alone: &BTreeSet<NodeId>,
    now: swarm_model::units::Timestamp,
) -> Option<Step> {
    if group.joint {
        return None;
    }
    let known: BTreeSet<NodeId> = group.voters.union(&group.learners).copied().collect();
    let gone = known.iter().find(|id| **id != me && view.removed_nodes.contains(*id));
    if let Some(step) = next_follower(places, view, group, &known, left_alone) {
        return Some(step);
    }
    let candidates: Vec<_> = view
        .nodes
        .values()
        .filter(|node| group.voters.contains(&node.id) || is_caught_up(group, node.id))
        .map(|node| Candidate {
            node: node.id,
            role: node.spec.role,
            reachable: node.id == me || node.status.reachability == Reachability::Ready,
            zone: node.spec.labels.get(ZONE).cloned(),
            is_voter: group.voters.contains(&node.id),
            is_leader: node.id == me,
            steady_for: now.since(node.status.since),
        })
        .collect();
    let most = max_voters(view);
    let voters = without_shrinking(view, group, most, choose_voters(&candidates, most));
    if voters.is_empty() || voters == group.voters {
        return gone.map(|id| Step::Drop(*id));
    }
    if voters.contains(&me) {
        return Some(Step::Vote(voters));
    }
    // Only a voter can take over the leadership. If none of the new voters has a vote yet, they are added first,
    // and this node keeps its vote until then.
    if voters.is_disjoint(&group.voters) {
        return Some(Step::Vote(voters.into_iter().chain([me]).collect()));
    }
    Some(Step::HandOver)
}

/// The next learner: managers first, because they may become voters. If the group is full, a worker makes room for
/// a manager. Nodes outside the group read the log from another replica.
fn next_follower(
    places: usize,
    view: &View,
    group: &Status,
    known: &BTreeSet<NodeId>,
    left_alone: &BTreeSet<NodeId>,
) -> Option<Step> {
    let is_worker = |node: &Node| node.spec.role == Role::Worker;
    let follows = |id: &NodeId| view.nodes.get(id).is_some_and(|node| is_worker(node));
    let worker = group.learners.iter().copied().find(follows).map(Step::Drop);
    if group.learners.len() > places && worker.is_some() {
        return worker;
    }
    let nodes = view.nodes.values();
    let strangers =
        nodes.filter(|node| !known.contains(&node.id) && !left_alone.contains(&node.id));
    let stranger = strangers.min_by_key(|node| (is_worker(node), node.id))?;
    if group.learners.len() < places {
        return Some(Step::Follow(stranger.id));
    }
    worker.filter(|_| !is_worker(stranger))
}

/// Returns `chosen`, or the current voters instead if `chosen` only leaves out a voter and another manager is
/// about to join. With one voter fewer, each acknowledged record would have one copy fewer until then.
fn without_shrinking(
    view: &View,
    group: &Status,
    most: usize,
    chosen: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    let managers: BTreeSet<NodeId> = managers.map(|node| node.id).collect();
    let staying: BTreeSet<NodeId> = group.voters.intersection(&managers).copied().collect();
    let on_the_way = staying.len() < managers.len().min(most);
    let only_fewer = chosen.len() < staying.len() && chosen.is_subset(&staying);
    if on_the_way && only_fewer && managers.len() > 2 { staying } else { chosen }
}

async fn take(core: &Core, view: &View, step: &Step) -> Result<(), swarm_raft::Error> {
    match step {
        Step::Follow(node) => {
            let addr = view.nodes.get(node).and_then(|node| node.status.addr.parse().ok());
            // A known address may be newer than the recorded one.
            if let Some(addr) = addr.filter(|_| core.transport.address(*node).is_none()) {
                core.transport.set_address(*node, addr);
            }
            core.consensus.add_learner(*node, addr).await
        }
        Step::Vote(voters) => core.consensus.set_voters(voters.clone()).await,
        Step::HandOver => {
            let to = successor(core, |_| true);
            core.consensus.transfer_leadership(to).await
        }
        Step::Drop(node) => core.consensus.remove(*node).await,
    }
}

/// A manager that could lead instead of this node: a reachable voter that is `fit`, with the smallest lag.
pub(crate) fn successor(core: &Core, fit: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let Status { voters, lag, .. } = core.consensus.status_now();
    let view = core.consensus.view();
    view.nodes
        .values()
        .filter(|node| node.id != core.id && voters.contains(&node.id))
        .filter(|node| node.spec.role == Role::Manager)
        .filter(|node| node.status.reachability == Reachability::Ready && fit(node.id))
        .min_by_key(|node| lag.get(&node.id).copied().unwrap_or(u64::MAX))
        .map(|node| node.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_model::fuzz::sample;
    use swarm_model::id::Incarnation;
    use swarm_model::meta::{Revision, Term};
    use swarm_model::units::Timestamp;
    use swarm_raft::Part;

    const PLACES: usize = 32;
    const NOW: Timestamp = Timestamp::from_millis(100_000);

    fn ids(raw: &[u128]) -> BTreeSet<NodeId> {
        raw.iter().copied().map(NodeId::from_raw).collect()
    }

    /// Nodes in short form: `1m` is a manager, `2w` a worker, `3m-40` a manager that has been down for 40 s.
    fn view(nodes: &str, removed: &[u128]) -> View {
        let mut view = View::default();
        for word in nodes.split_whitespace() {
            let (name, down) = word.split_once('-').unwrap_or((word, ""));
            let (id, role) = name.split_at(name.len() - 1);
            let id = NodeId::from_raw(id.parse().expect("a number"));
            let down: Option<u64> = down.parse().ok();
            let role = if role == "m" { Role::Manager } else { Role::Worker };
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
            let nobody = BTreeSet::new();
            let view = view(nodes, removed);
            let step = next_step(NodeId::from_raw(1), PLACES, &view, &group, &nobody, NOW);
            assert_eq!(step, expect, "{nodes} {voters:?} {learners:?}");
        };
        let follow = |id| Some(Step::Follow(NodeId::from_raw(id)));
        let vote = |raw: &[u128]| Some(Step::Vote(ids(raw)));
        let drop = |id| Some(Step::Drop(NodeId::from_raw(id)));
        check("1m", &[], &[1], &[], None);
        check("1m 2w", &[], &[1], &[], follow(2));
        check("1m 2w", &[], &[1], &[2], None);
        // One more voter would not tolerate more failures.
        check("1m 2m", &[], &[1], &[2], None);
        check("1m 2m 3m", &[], &[1], &[2], follow(3));
        check("1m 2m 3m", &[], &[1], &[2, 3], vote(&[1, 2, 3]));
        // A lost voter is replaced after some time, if another manager can take over.
        check("1m 2m 3m-40", &[], &[1, 2, 3], &[], None);
        check("1m 2m 3m-20 4m", &[], &[1, 2, 3], &[4], None);
        check("1m 2m 3m-40 4m", &[], &[1, 2, 3], &[4], vote(&[1, 2, 4]));
        check("1m 2m", &[3], &[1, 2, 3], &[], vote(&[1]));
        check("1m 2m", &[3], &[1], &[2, 3], drop(3));
        // A demoted leader hands over to a voter; if there is none, one is added first.
        check("1w 2m 3m 4m", &[], &[1, 2, 3], &[4], Some(Step::HandOver));
        check("1w 2m", &[], &[1], &[2], vote(&[1, 2]));
        check("1w 2m", &[], &[1, 2], &[], Some(Step::HandOver));
    }

    #[test]
    fn a_zone_without_a_voter_gets_a_vote_from_a_zone_with_several() {
        let (me, nobody) = (NodeId::from_raw(1), BTreeSet::new());
        let mut view = view("1m 2m 3m 4m", &[]);
        for (id, zone) in [(1, "a"), (2, "a"), (3, "a"), (4, "b")] {
            let id = NodeId::from_raw(id);
            let mut node = Node::clone(&view.nodes[&id]);
            node.spec.labels.insert(ZONE.to_owned(), zone.to_owned());
            view.nodes.insert(id, Arc::new(node));
        }
        let group = group(&[1, 2, 3], &[4], false);
        let at = |seconds: u64| Timestamp::from_millis(100_000 + 1000 * seconds);
        assert_eq!(next_step(me, PLACES, &view, &group, &nobody, at(29)), None);
        assert!(someone_stands_by(&view, &group), "the standby manager is checked again");
        let step = next_step(me, PLACES, &view, &group, &nobody, at(30));
        assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 4]))));
    }

    #[test]
    fn no_step_begins_during_another_change() {
        let view = view("1m 2w", &[]);
        let (group, nobody) = (group(&[1], &[], true), BTreeSet::new());
        assert_eq!(next_step(NodeId::from_raw(1), PLACES, &view, &group, &nobody, NOW), None);
    }

    #[test]
    fn a_node_that_cannot_become_a_learner_does_not_delay_others() {
        let me = NodeId::from_raw(1);
        let step = |group: &Status, removed: &[u128]| {
            next_step(me, PLACES, &view("1m 2m 3m 4m", removed), group, &ids(&[4]), NOW)
        };
        assert_eq!(step(&group(&[1], &[2, 3], false), &[]), Some(Step::Vote(ids(&[1, 2, 3]))));
        let full = group(&[1, 2, 3], &[9], false);
        assert_eq!(step(&full, &[9]), Some(Step::Drop(NodeId::from_raw(9))));
    }

    #[test]
    fn a_learner_becomes_a_voter_only_after_it_has_caught_up() {
        let (me, nobody) = (NodeId::from_raw(1), BTreeSet::new());
        let mut group = group(&[1], &[2, 3], false);
        let view = view("1m 2m 3m", &[]);
        let behind = NodeId::from_raw(3);
        for lag in [None, Some(CAUGHT_UP + 1)] {
            group.lag.remove(&behind);
            group.lag.extend(lag.map(|lag| (behind, lag)));
            assert_eq!(next_step(me, PLACES, &view, &group, &nobody, NOW), None, "{lag:?}");
            assert!(someone_catches_up(&view, &group));
        }
        group.lag.insert(behind, CAUGHT_UP);
        let step = next_step(me, PLACES, &view, &group, &nobody, NOW);
        assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 3]))));
    }

    #[test]
    fn no_voter_loses_its_vote_while_a_manager_comes_back() {
        let (me, nobody) = (NodeId::from_raw(1), BTreeSet::new());
        let check = |nodes, voters: &[u128], caught_up: bool, expect| {
            let mut group = group(voters, &[3], false);
            if !caught_up {
                group.lag.clear();
            }
            assert_eq!(
                next_step(me, PLACES, &view(nodes, &[]), &group, &nobody, NOW),
                expect,
                "{nodes}"
            );
        };
        check("1m 2m 3m", &[1, 2], false, None);
        check("1m 2m 3m-40", &[1, 2], true, None);
        check("1m 2m 3m", &[1, 2], true, Some(Step::Vote(ids(&[1, 2, 3]))));
        // There is no need to wait for a worker.
        check("1m 2m 3w", &[1, 2], true, Some(Step::Vote(ids(&[1]))));
    }

    #[test]
    fn too_many_learners_do_not_delay_changes_of_voters() {
        let nodes: String = (1..=40).map(|id| format!("{id}m ")).collect();
        let learners: Vec<u128> = (2..=33).collect();
        let (group, nobody) = (group(&[1], &learners, false), BTreeSet::new());
        let step = next_step(NodeId::from_raw(1), PLACES, &view(&nodes, &[]), &group, &nobody, NOW);
        assert_eq!(step, Some(Step::Vote(ids(&[1, 2, 3, 4, 5]))));
    }

    #[test]
    fn a_returning_manager_becomes_a_learner_before_workers_and_replaces_one() {
        let workers: String = (2..=39).map(|id| format!("{id}w ")).collect();
        let (view, nobody) = (view(&format!("1m 40m {workers}"), &[]), BTreeSet::new());
        let step = |learners: &[u128]| {
            next_step(
                NodeId::from_raw(1),
                PLACES,
                &view,
                &group(&[1], learners, false),
                &nobody,
                NOW,
            )
        };
        let (full, manager) = ((2..=33).collect::<Vec<u128>>(), NodeId::from_raw(40));
        assert_eq!(step(&[]), Some(Step::Follow(manager)));
        assert_eq!(step(&full), Some(Step::Drop(NodeId::from_raw(2))));
        assert_eq!(step(&full[1..]), Some(Step::Follow(manager)));
        let more: Vec<u128> = (2..=34).collect();
        assert_eq!(
            step(&more),
            Some(Step::Drop(NodeId::from_raw(2))),
            "more than there are places"
        );
        // Workers do not make room for workers.
        assert_eq!(step(&[&full[1..], &[40]].concat()), None);
    }
}
