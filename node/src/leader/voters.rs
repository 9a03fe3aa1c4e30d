//! Adjusts the learners and voters of the consensus group to match the cluster's members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_raft::Status;
use swarm_raft::membership::{Candidate, REPLACE_AFTER, choose_voters};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::core::Core;
use crate::leadership::ReadmissionRequest;

/// Pause after a failed change.
const RETRY: Duration = Duration::from_millis(500);
/// Pause before another attempt to add a node as a learner.
const FOLLOW_AGAIN: Duration = Duration::from_secs(5);
/// A learner that lags by more records than this does not become a voter yet. Such a voter would count when the
/// size of the majority is computed, but could not acknowledge new records.
const CAUGHT_UP: u64 = 4096;
/// Interval for checking whether a learner has caught up.
const LOOK: Duration = Duration::from_millis(50);
/// The time in which a learner hears that it is metered. Otherwise it would wait for the leader and for gossip.
const NOTICE: Duration = Duration::from_secs(1);
/// The node label that names a node's failure domain.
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
    /// Remove a node from the group, because it was removed, is metered, or has to make room for a manager.
    Drop(NodeId),
    /// Check again shortly, because the new voters do not have a responsive majority.
    Wait,
}

/// The leader's own knowledge, in addition to the replicated state and the consensus group.
#[derive(Debug)]
struct Leader {
    id: NodeId,
    /// The number of learners that the group has room for.
    places: usize,
    /// The members that answer, including the leader.
    answering: BTreeSet<NodeId>,
    /// The nodes that recently could not be added as learners.
    left_alone: BTreeSet<NodeId>,
    /// The nodes that are leaving the cluster.
    leaving: BTreeSet<NodeId>,
    now: Timestamp,
}

/// Adjusts the group until the term ends.
pub(super) async fn run(core: &Core, mut requests: mpsc::Receiver<ReadmissionRequest>) {
    let mut views = core.consensus.cluster_views();
    let mut status = core.consensus.status();
    let mut refused = BTreeMap::new();
    let (mut request, mut tried) = (None, None);
    loop {
        if let Some(request) = request.take().or_else(|| requests.try_recv().ok()) {
            expel(core, request).await;
            continue;
        }
        let view = views.newest();
        // The published status lags. A step that is done already returns at once, and this loop would never yield.
        status.mark_unchanged();
        let group = core.consensus.status_now();
        refused.retain(|_, until| *until > Instant::now());
        let leader = Leader {
            id: core.id,
            places: core.consensus.max_learners(),
            answering: core.consensus.answering(),
            left_alone: refused.keys().copied().collect(),
            leaving: core.leadership.borrow().iter().flat_map(|it| it.departures.nodes()).collect(),
            now: core.clock.now(),
        };
        if let Some(step) = next_step(&leader, &view, &group) {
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
                (Err(error), Step::Vote(_) | Step::HandOver | Step::Drop(_) | Step::Wait) => {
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
            () = tokio::time::sleep(LOOK), if someone_catches_up(&leader, &view, &group) => {}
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

/// Removes a node that has lost its replica from the group, so that the node can be readmitted as a learner. The
/// answer is dropped if the node no longer waits for it, because the node will then ask again.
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

/// Whether any manager is a learner that may become a voter once it answers and has caught up.
fn someone_catches_up(leader: &Leader, view: &View, group: &Status) -> bool {
    let managers = view.nodes.values().filter(|node| node.spec.role != Role::Worker);
    let mut following = managers.filter(|node| group.learners.contains(&node.id));
    following.any(|node| {
        let is_expected = is_ready(node) && !leader.answering.contains(&node.id);
        is_expected || !is_caught_up(group, node.id)
    })
}

fn is_ready(node: &Node) -> bool {
    node.status.reachability == Reachability::Ready
}

fn someone_is_gone(view: &View) -> bool {
    view.nodes.values().any(|node| node.status.reachability == Reachability::Down)
}

/// Whether any learner is a manager. Once such a manager has been reachable for long enough, it may become a
/// voter, so that the voters are spread more evenly over the zones.
fn someone_stands_by(view: &View, group: &Status) -> bool {
    let mut managers = view.nodes.values().filter(|node| node.spec.role != Role::Worker);
    managers.any(|node| group.learners.contains(&node.id))
}

fn concerns_voters(new: &View, old: &View) -> bool {
    !new.nodes.ptr_eq(&old.nodes) || max_voters(new) != max_voters(old)
}

fn max_voters(view: &View) -> usize {
    let most = view.cluster.as_ref().map_or(1, |cluster| cluster.spec.max_voters);
    usize::try_from(most).unwrap_or(1)
}

/// The next step, if any. Pure.
fn next_step(leader: &Leader, view: &View, group: &Status) -> Option<Step> {
    let me = leader.id;
    if group.joint {
        return None;
    }
    let known: BTreeSet<NodeId> = group.voters.union(&group.learners).copied().collect();
    let is_out = |id: &NodeId| view.removed_nodes.contains(id) || view.nodes.is_metered(*id);
    let gone = known.iter().find(|id| **id != me && is_out(id));
    if let Some(step) = next_follower(leader, view, group, &known) {
        return Some(step);
    }
    let candidates: Vec<_> = view
        .nodes
        .values()
        .filter(|node| group.voters.contains(&node.id) || is_caught_up(group, node.id))
        .filter(|node| !(node.is_witness() && leader.leaving.contains(&node.id)))
        .map(|node| candidate(leader, group, node))
        .collect();
    let most = max_voters(view);
    let voters = without_shrinking(view, group, most, choose_voters(&candidates, most));
    if voters.is_empty() || voters == group.voters {
        return gone.map(|id| Step::Drop(*id));
    }
    if voters.contains(&me) {
        return Some(vote(leader, voters));
    }
    // Only a voting manager can take over the leadership. If none of the chosen managers is a voter yet, they are
    // made voters first. This node keeps its vote during that step.
    if voters.intersection(&group.voters).all(|id| view.nodes.is_witness(*id)) {
        return Some(vote(leader, voters.into_iter().chain([me]).collect()));
    }
    Some(Step::HandOver)
}

fn candidate(leader: &Leader, group: &Status, node: &Node) -> Candidate {
    // A node stays recorded as ready for seconds after it has died, so also check whether it answers.
    let just_silent = is_ready(node) && !leader.answering.contains(&node.id);
    Candidate {
        node: node.id,
        role: node.spec.role,
        reachable: node.id == leader.id || is_ready(node) && !just_silent,
        zone: node.spec.labels.get(ZONE).cloned(),
        is_voter: group.voters.contains(&node.id),
        is_leader: node.id == leader.id,
        steady_for: if just_silent { Duration::ZERO } else { leader.now.since(node.status.since) },
    }
}

/// The step that makes `voters` the new voter set; `Wait` unless a majority of that set responds. Without such a
/// majority, the change would stall the cluster and could be neither completed nor undone.
fn vote(leader: &Leader, voters: BTreeSet<NodeId>) -> Step {
    let answering = voters.intersection(&leader.answering).count();
    if 2 * answering > voters.len() { Step::Vote(voters) } else { Step::Wait }
}

/// The next step that adds or removes a learner. Managers are added first, because they may become voters. If the
/// group is full, a worker is removed to make room for a manager. Nodes outside the group read the log from
/// another replica.
fn next_follower(
    leader: &Leader,
    view: &View,
    group: &Status,
    known: &BTreeSet<NodeId>,
) -> Option<Step> {
    let (places, left_alone) = (leader.places, &leader.left_alone);
    let is_worker = |node: &Node| node.spec.role == Role::Worker;
    let follows = |id: &NodeId| view.nodes.get(id).is_some_and(|node| is_worker(node));
    let worker = group.learners.iter().copied().find(follows).map(Step::Drop);
    if group.learners.len() > places && worker.is_some() {
        return worker;
    }
    let nodes = view.nodes.values().filter(|node| !node.is_metered());
    let strangers =
        nodes.filter(|node| !known.contains(&node.id) && !left_alone.contains(&node.id));
    let stranger = strangers.min_by_key(|node| (is_worker(node), node.id))?;
    if group.learners.len() < places {
        return Some(Step::Follow(stranger.id));
    }
    worker.filter(|_| !is_worker(stranger))
}

/// Returns `chosen`, with one exception: if `chosen` only drops a voter and another manager is about to become a
/// voter, the current voters are kept. Dropping the voter now would reduce the number of copies of each
/// acknowledged record until the other manager is a voter.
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
            // Do not overwrite an address that the transport already knows, because that address may be newer than
            // the recorded address.
            if let Some(addr) = addr.filter(|_| core.transport.address(*node).is_none()) {
                core.transport.set_address(*node, addr);
            }
            core.consensus.add_learner(*node, addr).await
        }
        Step::Vote(voters) => core.consensus.set_voters(voters.clone()).await,
        Step::HandOver => hand_over(core, |_| true).await,
        Step::Drop(node) => {
            if view.nodes.is_metered(*node) {
                tokio::time::sleep(core.stretch(NOTICE)).await;
            }
            core.consensus.remove(*node).await
        }
        Step::Wait => {
            tokio::time::sleep(LOOK).await;
            Ok(())
        }
    }
}

/// Hands over the leadership to a reachable manager for which `fit` returns true.
pub(crate) async fn hand_over(
    core: &Core,
    fit: impl Fn(NodeId) -> bool,
) -> Result<(), swarm_raft::Error> {
    let view = core.consensus.view();
    let may_lead = |node: &Node| node.spec.role == Role::Manager && is_ready(node) && fit(node.id);
    core.consensus
        .transfer_leadership(|id| view.nodes.get(&id).is_some_and(|it| may_lead(it)))
        .await
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;
