//! Checks after a start that this process is the newest incarnation of its node. The process asks the other
//! members which incarnation they have seen, and what their logs contain. If a member knows a newer incarnation,
//! this data directory is an old copy. If the local log has a different history, the directory is a copy that
//! continued independently.
//!
//! This module also detects another process with this node's identity. [`crate::recovery::quarantine`] handles a
//! replica that is not trusted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::Role;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;
use swarm_net::{allowance, frame};
use swarm_raft::{OutlineAnswer, Relation, Status, Voters};
use tokio::time::Instant;

use crate::config::Peers;
use crate::core::Core;
use crate::recovery::divergence::{self, Comparison, Verdict};
use crate::recovery::part::Recovery;
use crate::recovery::stale_incarnation::{Doubts, History};
use crate::recovery::{quarantine, start_count};

/// Time limit for one call.
const DEADLINE: Duration = Duration::from_secs(1);
/// Pause between two rounds of calls to the other members.
const RETRY: Duration = Duration::from_millis(100);
/// How long a sole voter waits for the other nodes, although it can proceed without their answers.
const ALONE: Duration = Duration::from_millis(500);

/// Pause between rounds while the replicas have different histories and no history has a majority.
const UNDECIDED: Duration = Duration::from_millis(500);
/// How long to wait for the other voters once a majority has answered. One of the missing voters may be the
/// leader, and only the leader knows which records this node had.
const ABSENT: Duration = Duration::from_secs(1);
/// How long to wait for a majority to decide between conflicting logs. The wait is limited because the other
/// voters may be lost. After the timeout, the logs count as one history, and Raft resolves the conflict by
/// overwriting records in one of the logs.
const CONFLICT: Duration = Duration::from_secs(5);
/// During a change of voters, there is an old and a new set of voters. This is how long to wait for a majority of
/// both sets, if a majority of only one set has answered. The wait is limited because the other nodes may have
/// finished or undone the change, so the second set may no longer exist.
const JOINT: Duration = Duration::from_secs(5);
/// Number of rounds before a difference between histories is reported. Early rounds are inconclusive, because
/// nodes that start together find each other only one by one.
const UNTOLD: u32 = 6;

/// Interval at which this node asks the other voters whether they know a newer incarnation of this node. Only a
/// leader or a node without a leader asks. A follower starts to ask once its leader has been silent for this long.
const LOOK_AROUND: Duration = Duration::from_secs(3);

/// A node's first message after a start. The caller asks which of its incarnations the callee knows.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct IncarnationQuery {
    incarnation: Incarnation,
}

/// The callee's knowledge about the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct IncarnationAnswer {
    /// The newest known incarnation of the caller, other than the incarnation that is asking.
    life: Option<Incarnation>,
    /// Set only by a leader: the leader's term, and the newest record that the caller has reported to the leader,
    /// if any.
    had: Option<(Term, Revision)>,
    /// Whether a later incarnation has lost its replica and waits for readmission.
    #[serde(default)]
    successor_waits: bool,
}

/// Returns true once a majority of the voters (counting this node) has answered and all conflicts between
/// histories are resolved. Returns false if there are still too few answers when the time `patience` has passed
/// since the first answer. The call never returns if this node goes into quarantine. That happens if another node
/// knows a newer state of this node, or if the majority has another history.
pub(crate) async fn confirm(core: &Core, peers: &Peers, patience: Option<Duration>) -> bool {
    let peers: BTreeSet<NodeId> = peers.keys().copied().collect();
    let begun = Instant::now();
    let mut first = None;
    let mut heard = BTreeSet::new();
    let (mut others, mut rounds, mut newest) = (Comparison::begin(core), 0, 0);
    let mut doubts = Doubts::default();
    loop {
        let (status, voters) = (core.consensus.status_now(), core.consensus.voters_now());
        let places = others.places(core).await;
        let missing = peers.union(&status.voters).copied();
        let missing: Vec<_> = missing.filter(|id| *id != core.id && !heard.contains(id)).collect();
        let mut calls: FuturesUnordered<_> =
            missing.into_iter().map(|peer| visit(core, peer, &places)).collect();
        let mut undecided = None;
        while let Some((peer, answer)) = calls.next().await {
            let Some((answer, told)) = answer else { continue };
            newest = newest.max(answer.life.map_or(0, Incarnation::boot));
            let doubt = contradiction(core.incarnation, &status, answer);
            let doubt = doubt.filter(|_| counts(core, &status, peer));
            doubts.note(peer, history_of(core, told.as_ref()).await, doubt);
            if let Some(reason) = doubts.confirmed(&status.voters) {
                pass(core, newest).await;
                quarantine::enter(core, reason).await;
                std::future::pending::<()>().await;
            }
            if let Some(told) = told.filter(|_| !is_worker(core, peer)) {
                others.hear(peer, told);
            }
            heard.insert(peer);
            first.get_or_insert_with(Instant::now);
            undecided = match others.verdict(core, &status.voters).await {
                Verdict::Own => None,
                Verdict::Undecided(peer, _) => Some(peer),
                Verdict::Foreign(peer, divergence) => {
                    pass(core, newest).await;
                    divergence::give_up(core, peer, divergence).await;
                    std::future::pending().await
                }
            };
            if undecided.is_none()
                && may_begin(core.id, &voters, &heard, &doubts, waited(core, first))
            {
                return true;
            }
        }
        if let Some(peer) = undecided {
            // Ask all peers again: a peer may have a new replica by now, or another node may have joined.
            (heard, first) = (BTreeSet::new(), None);
            rounds += 1;
            if rounds > UNTOLD {
                divergence::tell_undecided(core, peer);
            }
            tokio::time::sleep(UNDECIDED).await;
            continue;
        }
        let is_alone = is_alone(core.id, &status) && begun.elapsed() >= ALONE;
        let waited = waited(core, first);
        if is_alone || may_begin(core.id, &voters, &heard, &doubts, waited) {
            return true;
        }
        if patience.is_some_and(|patience| waited >= patience) {
            return false;
        }
        core.consensus.pause(RETRY).await;
    }
}

/// How long this node has waited for further answers since the `first` one, without the time that distant voters
/// need for an answer.
fn waited(core: &Core, first: Option<Instant>) -> Duration {
    let voters = core.consensus.status_now().voters;
    let longest = voters.iter().filter_map(|id| core.transport.round_trip(*id)).max();
    let since = first.map_or(Duration::ZERO, |first| first.elapsed());
    since.saturating_sub(allowance::for_exchange(longest))
}

/// Asks `peer` for two things: the newest incarnation of this node that the peer knows, and the outline of the
/// peer's log. The outline consists of the log's digests at the positions `places`.
async fn visit(
    core: &Core,
    peer: NodeId,
    places: &[u64],
) -> (NodeId, Option<(IncarnationAnswer, Option<OutlineAnswer>)>) {
    let (asked, told) = tokio::join!(ask(core, peer), core.consensus.outline_of(peer, places));
    let answer = asked.1.and_then(|answer| match told {
        Ok(told) => Some((answer, told)),
        Err(error) => {
            tracing::debug!(%peer, %error, "cannot get the log outline of a node");
            None
        }
    });
    (peer, answer)
}

async fn ask(core: &Core, peer: NodeId) -> (NodeId, Option<IncarnationAnswer>) {
    let body = frame::encode(&IncarnationQuery { incarnation: core.incarnation });
    match core.transport.call(peer, Method::Incarnation, body, DEADLINE).await {
        Ok(answer) => (peer, frame::decode(&answer).ok()),
        Err(error) => {
            tracing::debug!(%peer, %error, "cannot ask a peer for this node's last known incarnation");
            (peer, None)
        }
    }
}

/// Each start of a node has a number. This function makes the next start use a number above `known`, which other
/// members have already seen.
async fn pass(core: &Core, known: u64) {
    let dir = core.data_dir.clone();
    if let Err(error) = core.work.run(move || start_count::pass(&dir, known)).await {
        tracing::error!(%error, "cannot record the number of starts");
    }
}

/// Compares the log of a peer with the local log.
async fn history_of(core: &Core, told: Option<&OutlineAnswer>) -> History {
    let Some(OutlineAnswer { outline, .. }) = told else { return History::Same };
    match core.consensus.outline(&outline.ends()).await {
        Ok(mine) if matches!(mine.relate(outline), Relation::Diverged(_)) => History::Other,
        Ok(mine) if mine.conflicts(outline) => History::Unclear,
        Ok(_) | Err(_) => History::Same,
    }
}

/// Whether the answer of `peer` counts. A worker's answer does not count if other managers can answer. This keeps
/// a lying worker from preventing every manager from starting.
fn counts(core: &Core, status: &Status, peer: NodeId) -> bool {
    is_believed(is_worker(core, peer), is_alone(core.id, status))
}

fn is_worker(core: &Core, peer: NodeId) -> bool {
    let view = core.consensus.view();
    view.nodes.get(&peer).is_some_and(|node| node.spec.role == Role::Worker)
}

fn is_believed(worker: bool, alone: bool) -> bool {
    !worker || alone
}

fn is_alone(me: NodeId, status: &Status) -> bool {
    status.voters.len() == 1 && status.voters.contains(&me)
}

/// Whether enough voters have answered and nothing prevents this node from participating. `waited` is the time
/// since the first answer.
fn may_begin(
    me: NodeId,
    voters: &Voters,
    heard: &BTreeSet<NodeId>,
    doubts: &Doubts,
    waited: Duration,
) -> bool {
    let all = voters.all();
    let patience = if doubts.is_settled(me, &all) { ABSENT } else { CONFLICT };
    let is_complete = all.iter().all(|id| *id == me || heard.contains(id));
    (is_complete || waited >= patience)
        && doubts.refuted(me, &all)
        && is_enough(me, voters, heard, waited)
}

/// Whether this node and the nodes that answered form a majority of the voters. During a change of voters, they
/// must form a majority of both sets. A majority of one set is enough if `waited`, the time since the first
/// answer, is at least [`JOINT`].
fn is_enough(me: NodeId, voters: &Voters, heard: &BTreeSet<NodeId>, waited: Duration) -> bool {
    let answered = |id| id == me || heard.contains(&id);
    !heard.is_empty()
        && (voters.most_of_each(answered) || (waited >= JOINT && voters.most_of_one(answered)))
}

/// The reason why this process cannot be the newest incarnation of its node, if there is such a reason. `status`
/// is the state of the local replica. Pure.
fn contradiction(me: Incarnation, status: &Status, answer: IncarnationAnswer) -> Option<String> {
    if let Some(life) = answer.life
        && start_count::counted(life.boot()).is_some_and(|boot| boot >= me.boot())
    {
        return Some(format!(
            "this is start number {} of the node, but other nodes have seen start number {}: the data \
             directory is an old copy, or a copy of it was started",
            me.boot(),
            life.boot()
        ));
    }
    let (term, had) = answer.had?;
    let older = status.term < term || (status.term == term && status.last_log < had);
    older.then(|| {
        format!(
            "the replica ends at record {} of term {}, but the leader of term {} knows that this node had \
             stored record {had}: the data directory is an old copy, or the disk lost writes",
            status.last_log, status.term, term
        )
    })
}

/// The newest incarnation of `node` that this node knows, not counting the incarnation `but`.
pub(crate) fn known(recovery: &Recovery, node: NodeId, but: Incarnation) -> Option<Incarnation> {
    let reported = recovery.peer_incarnations.newest(node);
    let recorded = recovery.consensus.view().nodes.get(&node).map(|node| node.status.incarnation);
    let lives = [reported, recorded].into_iter().flatten();
    let counted = lives.filter(|life| *life != but && start_count::counted(life.boot()).is_some());
    counted.max_by_key(|life| life.boot())
}

/// Answers [`Method::Incarnation`].
///
/// # Errors
/// When the request is invalid.
pub(crate) fn serve(recovery: &Recovery, from: Peer, body: &[u8]) -> Result<Bytes, Refusal> {
    let query: IncarnationQuery = frame::decode(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let (node, life) = (from.node_id, query.incarnation);
    let returning = recovery.peer_incarnations.returning(node);
    let answer = IncarnationAnswer {
        life: known(recovery, node, life),
        had: had(recovery, node),
        successor_waits: returning.is_some_and(|other| is_later(other, life.boot())),
    };
    // Record only members, so that `peer_incarnations` cannot have more entries than the cluster has nodes.
    if recovery.consensus.view().nodes.contains_key(&node) {
        recovery.peer_incarnations.note(node, life);
    }
    Ok(frame::encode(&answer))
}

/// On the leader: the newest record that `node` has reported in this term.
fn had(core: &Core, node: NodeId) -> Option<(Term, Revision)> {
    let status = core.consensus.status_now();
    let lag = status.is_leader().then(|| status.lag.get(&node).copied()).flatten()?;
    Some((status.term, Revision(status.last_log.0.saturating_sub(lag))))
}

/// The start number that the replica has recorded for an earlier process of this node, if this start's number is
/// not higher. The file with the number has then gone back without the replica.
pub(crate) fn recorded_start(core: &Core) -> Option<u64> {
    let life = core.consensus.view().nodes.get(&core.id)?.status.incarnation;
    let boot = start_count::counted(life.boot())?;
    (life != core.incarnation && boot >= core.incarnation.boot()).then_some(boot)
}

/// Starts the node again with a number above `recorded`. The replica of the only voter is the original, and stays.
/// Any other replica is replaced, because it may have recorded a copy of this node, which may have voted since.
pub(crate) async fn renumber(core: Arc<Core>, recorded: u64) {
    pass(&core, recorded).await;
    let reason = format!(
        "this is start number {} of the node, but its replica has recorded start number {recorded}",
        core.incarnation.boot()
    );
    if is_alone(core.id, &core.consensus.status_now()) {
        tracing::warn!(reason, "starting again with a higher number");
        core.standing.restart.cancel();
    } else {
        quarantine::enter(&core, &reason).await;
    }
}

/// Detects another process with this node's identity, until cancelled.
pub(crate) async fn watch_for_a_double(core: Arc<Core>) {
    let double = async {
        // Until the other nodes have accepted this start's number, a higher number may be from an earlier process.
        core.consensus.gate().records_let_in().await;
        tokio::select! {
            addr = recorded_double(&core) => addr,
            () = remembered_double(&core) => None,
        }
    };
    let Some(addr) = core.tasks.token().run_until_cancelled(double).await else { return };
    // No other process can have reported to the only voter. Its log named the start in a record that was not known
    // to be committed.
    if let Some(recorded) = recorded_start(&core)
        && is_alone(core.id, &core.consensus.status_now())
    {
        return renumber(core, recorded).await;
    }
    let at = addr.map(|addr| format!(", at {addr}")).unwrap_or_default();
    let reason = format!(
        "another process runs as this node{at}: one of the two data directories is a copy \
         of the other"
    );
    quarantine::supersede(&core, &reason).await;
}

/// Waits until the replicated state shows a newer incarnation of this node. Returns the address of that
/// incarnation.
async fn recorded_double(core: &Core) -> Option<String> {
    let mut views = core.consensus.cluster_views();
    let mine = core.incarnation.boot();
    let newer = views.wait_for(|view| {
        let recorded = view.nodes.get(&core.id).map(|node| node.status.incarnation);
        recorded.is_some_and(|life| is_later(life, mine))
    });
    let seen = newer.await.map(|view| view.nodes.get(&core.id).map(|it| it.status.addr.clone()));
    match seen {
        Ok(addr) => addr,
        // Consensus has stopped, so this node will stop, too.
        Err(_closed) => std::future::pending().await,
    }
}

/// Waits until another node knows a newer incarnation of this node. A follower need not ask while it hears from
/// its leader, because the leader would send its records to the newer process if one existed. A leader must ask
/// the other nodes. The replicated state would never show a newer process of the leader's own node, because that
/// process would have to report to a leader on another node.
async fn remembered_double(core: &Core) {
    loop {
        core.consensus.pause(LOOK_AROUND).await;
        let status = core.consensus.status_now();
        let silent = core.consensus.leader_silent().unwrap_or_default();
        if !status.is_leader() && silent < LOOK_AROUND {
            continue;
        }
        let others = status.voters.into_iter().filter(|id| *id != core.id);
        let mut calls: FuturesUnordered<_> = others.map(|peer| ask(core, peer)).collect();
        let mut successor_waits = false;
        while let Some((peer, answer)) = calls.next().await {
            successor_waits |= answer.is_some_and(|answer| answer.successor_waits);
            let life = answer.and_then(|answer| answer.life);
            if !life.is_some_and(|life| is_later(life, core.incarnation.boot())) {
                continue;
            }
            let places = core.consensus.outline(&[]).await.map_or_else(|_| vec![], |it| it.ends());
            let told = core.consensus.outline_of(peer, &places).await.ok().flatten();
            if history_of(core, told.as_ref()).await == History::Same {
                return;
            }
        }
        if successor_waits && core.consensus.status_now().is_leader() {
            hand_over(core).await;
        }
    }
}

/// Hands the leadership to another node, so that a newer process of this node can be readmitted to the consensus
/// group. Only a leader can readmit a node, but a leader cannot readmit its own node. This process keeps running
/// until the newer process has been readmitted, because the other voters may need this process for a majority.
async fn hand_over(core: &Core) {
    tracing::warn!(
        "handing over the leadership, because a newer process of this node needs a new replica"
    );
    if let Err(error) = core.consensus.transfer_leadership(|_| true).await {
        tracing::debug!(%error, "cannot hand over the leadership yet");
    }
}

/// Whether the start number of `life` is higher than `mine`.
fn is_later(life: Incarnation, mine: u64) -> bool {
    start_count::counted(life.boot()).is_some_and(|boot| boot > mine)
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;

    use super::{Incarnation, IncarnationAnswer, IncarnationQuery, Revision, Term, frame};

    /// A node's first message.
    pub(crate) const QUERY: Target =
        Target::new("node.incarnation-query", message::<IncarnationQuery>, || {
            vec![
                frame::encode(&IncarnationQuery { incarnation: Incarnation::of_boot(7, 1) })
                    .to_vec(),
            ]
        });
    /// The answer to a node's first message.
    pub(crate) const ANSWER: Target =
        Target::new("node.incarnation-answer", message::<IncarnationAnswer>, || {
            let had = Some((Term(3), Revision(40)));
            let life = Some(Incarnation::of_boot(7, 1));
            vec![frame::encode(&IncarnationAnswer { life, had, successor_waits: false }).to_vec()]
        });
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_raft::Part;

    fn status(term: u64, last: u64, voters: &[u128]) -> Status {
        Status {
            part: Part::Follower,
            term: Term(term),
            leader: None,
            last_log: Revision(last),
            applied: Revision(last),
            snapshot: None,
            voters: voters.iter().copied().map(NodeId::from_raw).collect(),
            learners: BTreeSet::new(),
            joint: false,
            lag: Default::default(),
            quorum_acked: None,
            fault: None,
        }
    }

    fn voters(sets: &[&[u128]]) -> Voters {
        let ids = |set: &&[u128]| set.iter().copied().map(NodeId::from_raw).collect();
        Voters { sets: sets.iter().map(ids).collect() }
    }

    #[test]
    fn an_old_copy_is_detected_by_its_start_number_or_its_records() {
        let me = Incarnation::of_boot(6, 1);
        let check = |boot: Option<u64>, had: Option<(u64, u64)>, old: bool| {
            let answer = IncarnationAnswer {
                life: boot.map(|boot| Incarnation::of_boot(boot, 2)),
                had: had.map(|(term, at)| (Term(term), Revision(at))),
                successor_waits: false,
            };
            let found = contradiction(me, &status(3, 100, &[1, 2, 3]), answer);
            assert_eq!(found.is_some(), old, "{answer:?}: {found:?}");
        };
        check(None, None, false);
        check(Some(5), None, false);
        check(Some(6), None, true);
        check(Some(7), None, true);
        // A random number from a version that did not count starts.
        check(Some(1 << 60), None, false);
        check(None, Some((3, 100)), false);
        check(None, Some((3, 101)), true);
        // This node knows a newer term, in which its records may have been truncated.
        check(None, Some((2, 101)), false);
        check(None, Some((4, 1)), true);
    }

    #[test]
    fn a_worker_is_believed_only_if_no_other_manager_can_answer() {
        assert!(is_believed(false, false) && is_believed(false, true) && is_believed(true, true));
        assert!(!is_believed(true, false));
    }

    #[test(paused)]
    async fn a_conflicting_log_makes_a_node_wait_longer_for_the_voters_that_are_silent() {
        let (me, peer, silent) = (NodeId::from_raw(1), NodeId::from_raw(2), NodeId::from_raw(3));
        let (voters, first) = (voters(&[&[1, 2, 3]]), Instant::now());
        let begins = |heard: &[NodeId], history| {
            let mut doubts = Doubts::default();
            heard.iter().for_each(|peer| doubts.note(*peer, history, None));
            may_begin(me, &voters, &heard.iter().copied().collect(), &doubts, first.elapsed())
        };
        let at_once = [begins(&[peer, silent], History::Unclear), begins(&[peer], History::Same)];
        assert_eq!(
            at_once,
            [true, false],
            "the node begins at once only if all other voters have answered"
        );
        tokio::time::advance(ABSENT).await;
        assert!(begins(&[peer], History::Same));
        assert!(
            !begins(&[peer], History::Unclear),
            "the node waits, because the third voter could settle the conflict"
        );
        tokio::time::advance(CONFLICT - ABSENT - Duration::from_millis(1)).await;
        assert!(!begins(&[peer], History::Unclear));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(
            begins(&[peer], History::Unclear),
            "the wait ends, because the third voter may be lost"
        );
    }

    #[test]
    fn a_majority_of_the_voters_has_to_answer() {
        let id = NodeId::from_raw;
        let check = |me: u128, set: &[u128], heard: &[u128], enough: bool| {
            let heard = heard.iter().copied().map(id).collect();
            for waited in [Duration::ZERO, JOINT] {
                assert_eq!(is_enough(id(me), &voters(&[set]), &heard, waited), enough, "{heard:?}");
            }
        };
        check(1, &[1, 2, 3], &[], false);
        check(1, &[1, 2, 3], &[2], true);
        check(4, &[1, 2, 3], &[2], false);
        check(4, &[1, 2, 3], &[2, 3], true);
        check(1, &[1, 2, 3, 4, 5], &[2], false);
        check(1, &[1], &[9], true);
        check(9, &[], &[1], false);
    }

    #[test]
    fn issue_14_the_old_and_the_new_voters_are_counted_separately() {
        let check = |sets: &[&[u128]], heard: &[u128], at_once: bool, later: bool| {
            let heard = heard.iter().copied().map(NodeId::from_raw).collect();
            let enough = |waited| is_enough(NodeId::from_raw(1), &voters(sets), &heard, waited);
            assert_eq!((enough(ABSENT), enough(JOINT)), (at_once, later), "{sets:?}: {heard:?}");
        };
        // A majority of both sets, but only half of the union.
        check(&[&[1, 2, 3], &[1, 2, 4]], &[2], true, true);
        // A majority of the union, but of only one set.
        check(&[&[1, 2, 3], &[1, 4, 5]], &[4, 5], false, true);
        check(&[&[1, 2, 3, 4, 5], &[1, 2, 3]], &[4, 5], false, true);
        // A majority of the union, but of neither set.
        check(&[&[2, 3, 4, 1, 5], &[2, 3, 4, 6, 7]], &[5, 6, 7], false, false);
        // The other nodes have finished the change, and need this node's vote.
        check(&[&[1, 2, 3, 4, 5], &[1, 4, 5]], &[4], false, true);
        check(&[], &[2], false, false);
    }
}
