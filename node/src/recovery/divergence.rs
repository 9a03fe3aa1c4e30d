//! Detects replicas with different histories. Histories differ if copies of a cluster continued independently, or
//! if the managers continued without some records that this replica knows to be committed.
//!
//! An *outline* ([`swarm_raft::Outline`]) summarizes a log by its digests at some positions. This module compares
//! the local outline with the outlines of the other voters. The history of the majority is kept. A node with
//! another history goes into quarantine: it discards its replica, and does not vote until it has downloaded all
//! records again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_raft::{Divergence, Error, Outline, OutlineAnswer, Relation, Status, Voters};
use swarm_state::mistake::{Mistake, planted};
use tokio::sync::watch;

use crate::core::Core;
use crate::recovery::loss::{self, Loss};
use crate::recovery::part::Recovery;
use crate::recovery::quarantine;

/// Interval at which a node compares its replica with the other replicas while it takes part in consensus.
const LOOK: Duration = Duration::from_secs(60);
/// The pause between comparisons while the leader's records contradict this log. The leader resends the records
/// until the conflict is resolved.
const AGAIN: Duration = Duration::from_millis(500);
/// The interval between comparisons while histories differ and no history has a majority.
const UNDECIDED: Duration = Duration::from_secs(5);
/// Number of rounds in one comparison. Each round asks for the log positions that the previous round discovered.
const ROUNDS: usize = 3;
/// Maximum number of calls for finding the first record that differs.
const NARROWED: usize = 8;

/// The result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No replica has a different history, or the majority has the same history as this replica.
    Own,
    /// The majority has another history. The payload names one node of that majority.
    Foreign(NodeId, Divergence),
    /// The named node has another history, and it is not known which of the two histories the majority has.
    Undecided(NodeId, Divergence),
}

/// What this replica knew before it asked the other voters.
///
/// A voter's answer is compared only with records that were committed before the voter answered. A mismatch with a
/// later record proves nothing. While this node waits for the remaining answers, a leader may overwrite the
/// voter's uncommitted records and commit new records in their place.
#[derive(Debug)]
struct Baseline {
    /// Records below this index were committed.
    agreed: u64,
    /// The voter sets: one set, or two during a change of voters. Each committed record was stored on a majority
    /// of at least one of these sets.
    voters: Voters,
}

/// This replica, and the outlines that other replicas have sent so far.
#[derive(Debug)]
pub(crate) struct Comparison {
    baseline: Baseline,
    told: BTreeMap<NodeId, OutlineAnswer>,
}

impl Comparison {
    /// Begins a comparison. Call it before asking any node.
    pub(crate) fn begin(core: &Core) -> Self {
        // Read the voters last, so that the voter sets are at least as new as the committed records.
        let agreed = core.consensus.status_now().applied.0.saturating_add(1);
        let baseline = Baseline { agreed, voters: core.consensus.voters_now() };
        Self { baseline, told: BTreeMap::new() }
    }

    /// Adds the answer of `peer`.
    pub(crate) fn hear(&mut self, peer: NodeId, told: OutlineAnswer) {
        self.told.insert(peer, told);
    }

    /// The log positions to ask the peers about: a sample from the local log, and the first, last and committed
    /// positions of the outlines received so far.
    pub(crate) async fn places(&self, core: &Core) -> Vec<u64> {
        let mine =
            core.consensus.outline(&[]).await.map_or_else(|_stopped| vec![0], |it| it.ends());
        let bounds = self.told.values().flat_map(|told| told.outline.bounds());
        mine.into_iter().chain(bounds).chain([self.baseline.agreed]).collect()
    }

    /// The result so far. A history wins if a majority of `voters` has it.
    pub(crate) async fn verdict(&self, core: &Core, voters: &BTreeSet<NodeId>) -> Verdict {
        let ends = self.told.values().flat_map(|told| told.outline.ends()).collect::<Vec<_>>();
        match core.consensus.outline(&ends).await {
            Ok(mine) => judge(core.id, voters, &self.baseline, &mine, &self.told),
            // Consensus has stopped, so this node will stop, too.
            Err(_stopped) => Verdict::Own,
        }
    }
}

/// Determines which history the majority of `voters` has. `told` has the answers of the other nodes. Pure.
fn judge(
    me: NodeId,
    voters: &BTreeSet<NodeId>,
    baseline: &Baseline,
    mine: &Outline,
    told: &BTreeMap<NodeId, OutlineAnswer>,
) -> Verdict {
    if planted(Mistake::TrustNumbers) {
        return Verdict::Own;
    }
    if let Some((peer, divergence)) = overruled(baseline, mine, told) {
        return Verdict::Foreign(peer, divergence);
    }
    let mut diverged = Vec::new();
    for (peer, told) in told {
        if let Relation::Diverged(divergence) = mine.relate(&told.outline) {
            diverged.push((*peer, divergence, told));
        }
    }
    let Some(&(first, divergence, _)) = diverged.first() else { return Verdict::Own };
    // A log that ends before the point of divergence matches both histories, so it counts for neither.
    let with = |outline: &Outline, divergence: Divergence| {
        let others = told.iter().filter(|(id, _)| voters.contains(id));
        let same = others.filter(|(_, told)| {
            let relation = outline.relate(&told.outline);
            matches!(relation, Relation::Same(end) if end >= divergence.differ)
        });
        same.count()
    };
    for &(peer, divergence, told) in &diverged {
        if told.leads || with(&told.outline, divergence) > voters.len() / 2 {
            return Verdict::Foreign(peer, divergence);
        }
    }
    let last = diverged
        .iter()
        .map(|(_, divergence, _)| *divergence)
        .max_by_key(|divergence| divergence.differ);
    let mine = with(mine, last.unwrap_or(divergence)) + usize::from(voters.contains(&me));
    if mine > voters.len() / 2 { Verdict::Own } else { Verdict::Undecided(first, divergence) }
}

/// Checks whether a majority of each voter set contradicts records that this replica has committed. If so, the
/// local records cannot belong to the cluster's history, and one of the contradicting voters is returned. Pure.
fn overruled(
    baseline: &Baseline,
    mine: &Outline,
    told: &BTreeMap<NodeId, OutlineAnswer>,
) -> Option<(NodeId, Divergence)> {
    let mut mine = mine.clone();
    mine.agreed = mine.agreed.min(baseline.agreed);
    let differs = |id: NodeId| Some((id, mine.overruled_by(&told.get(&id)?.outline)?));
    let first = baseline.voters.all().into_iter().find_map(differs);
    first.filter(|_| baseline.voters.most_of_each(|id| differs(id).is_some()))
}

/// Describes two histories without a majority, for users.
fn describe(peer: NodeId) -> String {
    format!(
        "this node and node {peer} have different histories of the cluster, and neither history has a \
         majority of the reachable managers: bring another manager back, or run `swarm recover` on a node \
         with the right history"
    )
}

/// Reports that this replica and `peer` have different histories, and that neither history is known to have a
/// majority.
pub(crate) fn tell_undecided(core: &Core, peer: NodeId) {
    let text = describe(peer);
    let changed = core.standing.quarantine.send_if_modified(|said| {
        let changed = said.as_ref() != Some(&text);
        *said = Some(text.clone());
        changed
    });
    if changed {
        tracing::error!(%peer, reason = text, "this node's replica is suspended from consensus");
    }
}

/// Discards this replica, because its records differ from the majority's records from `divergence` onwards. `peer`
/// is a node of that majority. Stores a note of the lost changes. The node gets a new replica after its restart.
pub(crate) async fn give_up(core: &Core, peer: NodeId, divergence: Divergence) {
    let divergence = narrow(core, peer, divergence).await;
    let (from, to) = (Revision(divergence.same), core.consensus.status_now().last_log);
    let consensus = core.consensus.clone();
    let made = core.work.run(move || consensus.made(from)).await.unwrap_or_else(|error: Error| {
        tracing::warn!(%error, "cannot read the times of the lost records");
        None
    });
    let loss = Loss { from, to: to.max(from), made, found_at: core.clock.now() };
    let reason = loss.reason();
    let dir = core.data_dir.clone();
    if let Err(error) = core.work.run(move || loss::note(&dir, &loss)).await {
        tracing::error!(%error, "cannot record the lost revisions");
    }
    quarantine::enter(core, &reason).await;
}

/// Compares this node's replica with the voters' replicas. A comparison runs when a new leader is elected, when
/// records contradict each other, and at intervals. Runs until cancelled.
pub(crate) async fn run(recovery: Arc<Recovery>) {
    let cancel = recovery.tasks.token();
    loop {
        // Wait until the node takes part in consensus. No comparison is needed before then, because the node
        // already compares its log at startup.
        let open = cancel.run_until_cancelled(recovery.consensus.gate().opened()).await;
        if open.is_none() {
            return;
        }
        let Some(undecided) = cancel.run_until_cancelled(check(&recovery)).await else { return };
        let changed = recovery.difference.send_if_modified(|said| {
            let changed = *said != undecided;
            said.clone_from(&undecided);
            changed
        });
        if let Some(reason) = undecided.as_ref().filter(|_| changed) {
            tracing::error!(reason, "replicas differ");
        }
        let pause = if undecided.is_some() { UNDECIDED } else { LOOK };
        let next = occasion(&recovery, recovery.consensus.status(), pause);
        if cancel.run_until_cancelled(next).await.is_none() {
            return;
        }
    }
}

/// Waits until there is a reason to compare again, but no longer than `pause`.
async fn occasion(core: &Core, mut status: watch::Receiver<Status>, pause: Duration) {
    let known = {
        let now = status.borrow();
        (now.leader, now.term)
    };
    // A metered node compares only for a reason.
    let due = async {
        tokio::time::sleep(pause).await;
        while pause == LOOK && (core.is_metered() || followers_agree(core).await) {
            tokio::time::sleep(pause).await;
        }
    };
    let another_leader = async {
        let elected = |now: &Status| now.leader.is_some() && (now.leader, now.term) != known;
        if status.wait_for(elected).await.is_err() {
            // Consensus has stopped, so this node will stop, too.
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = core.consensus.contradicted() => tokio::time::sleep(AGAIN).await,
        () = another_leader => {}
        () = due => {}
    }
}

/// Whether this node has no vote, and has the same history as all voters that do not lead. These compare
/// themselves with the leader, which is thus spared a call from every node.
async fn followers_agree(core: &Core) -> bool {
    let Status { voters, leader, .. } = core.consensus.status_now();
    if voters.contains(&core.id) || voters.len() < 3 {
        return false;
    }
    let mut others = Comparison::begin(core);
    let places = others.places(core).await;
    for peer in voters.iter().copied().filter(|peer| Some(*peer) != leader) {
        let Ok(Some(told)) = core.consensus.outline_of(peer, &places).await else { return false };
        others.hear(peer, told);
    }
    others.verdict(core, &voters).await == Verdict::Own
}

/// Compares once. Returns a message for users if the result is undecided. Does not return if this replica must be
/// discarded.
pub(super) async fn check(core: &Core) -> Option<String> {
    let voters = core.consensus.status_now().voters;
    let mut others = Comparison::begin(core);
    let mut undecided = None;
    for _ in 0..ROUNDS {
        let places = others.places(core).await;
        let ask = |peer: NodeId| {
            let told = core.consensus.outline_of(peer, &places);
            async move { (peer, told.await) }
        };
        let asked = voters.iter().copied().filter(|peer| *peer != core.id).map(ask);
        for (peer, told) in futures::future::join_all(asked).await {
            if let Ok(Some(told)) = told {
                others.hear(peer, told);
            }
        }
        match others.verdict(core, &voters).await {
            Verdict::Own => return None,
            Verdict::Undecided(peer, _) => undecided = Some(describe(peer)),
            Verdict::Foreign(peer, divergence) => {
                give_up(core, peer, divergence).await;
                std::future::pending::<()>().await;
            }
        }
    }
    undecided
}

/// Narrows down the position of the first record that differs, as far as possible.
async fn narrow(core: &Core, peer: NodeId, mut divergence: Divergence) -> Divergence {
    for _ in 0..NARROWED {
        if divergence.is_exact() {
            break;
        }
        let ends = divergence.between();
        let (mine, theirs) =
            tokio::join!(core.consensus.outline(&ends), core.consensus.outline_of(peer, &ends));
        let (Ok(mine), Ok(Some(theirs))) = (mine, theirs) else { break };
        match mine.relate(&theirs.outline) {
            Relation::Diverged(nearer) if nearer != divergence => divergence = nearer,
            Relation::Diverged(_) | Relation::Same(_) | Relation::Unknown => break,
        }
    }
    divergence
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer of a replica whose log is given in short form, with one letter for each record. A trailing `!`
    /// marks the leader.
    fn told(log: &str) -> OutlineAnswer {
        let (letters, leads) = match log.strip_suffix('!') {
            Some(letters) => (letters, true),
            None => (log, false),
        };
        OutlineAnswer { outline: Outline::of_records(letters.bytes().map(|byte| (1, byte))), leads }
    }

    fn check(mine: &str, others: &str, expect: &str) {
        let voters: BTreeSet<_> = (1..=5).map(NodeId::from_raw).collect();
        let words = || others.split_whitespace();
        let count = 1 + words().count();
        let voters: BTreeSet<_> = voters.into_iter().take(count).collect();
        let told = (2..).zip(words()).filter(|(_, log)| *log != "-");
        let told = told.map(|(id, log)| (NodeId::from_raw(id), self::told(log))).collect();
        let outline = self::told(mine).outline;
        let sets = vec![voters.clone()];
        let baseline = Baseline { agreed: outline.agreed, voters: Voters { sets } };
        let verdict = judge(NodeId::from_raw(1), &voters, &baseline, &outline, &told);
        let text = match verdict {
            Verdict::Own => "own".to_owned(),
            Verdict::Foreign(peer, divergence) => {
                format!("foreign {} {}", peer.raw(), divergence.same)
            }
            Verdict::Undecided(peer, _) => format!("undecided {}", peer.raw()),
        };
        assert_eq!(text, expect, "{mine} | {others}");
    }

    #[test]
    fn the_history_of_the_majority_counts() {
        check("abc", "abc abc", "own");
        check("abc", "ab -", "own");
        check("abc", "- -", "own");
        // Two against one.
        check("abx", "abcd abc", "foreign 2 2");
        check("abc", "abc abx", "own");
        check("abc", "abx abc", "own");
        // One voter against one: undecided until the third voter answers.
        check("abc", "abx -", "undecided 2");
        // A log that ends before the point of divergence matches both histories, so it counts for neither.
        check("abc", "abx ab", "undecided 2");
        check("abc", "ab abx", "undecided 3");
        // All three histories differ, so no node discards its replica.
        check("abc", "abx aby", "undecided 2");
        check("abc", "abx abx aby aby", "undecided 2");
        check("abc", "abx abx abx aby", "foreign 2 2");
        // A leader's history wins, because a leader already has a majority.
        check("abc", "abx! -", "foreign 2 2");
        // A single voter is the majority.
        check("abc", "", "own");
    }

    /// Whether node 1 discards its replica. Node 1 has committed one record of term 1 and two records of term 3.
    /// Before node 1 asked the other nodes, it knew that `agreed` of these records were committed. The nodes in
    /// `stale` have uncommitted records of term 2 in place of the two records of term 3.
    fn gives_up(agreed: u64, sets: &[&[u128]], stale: &[u128]) -> bool {
        let ids = |set: &&[u128]| set.iter().copied().map(NodeId::from_raw).collect();
        let baseline = Baseline { agreed, voters: Voters { sets: sets.iter().map(ids).collect() } };
        let mine = Outline::of_records([(1, b'a'), (3, b'b'), (3, b'c')]);
        let mut outline = Outline::of_records([(1, b'a'), (2, b'x'), (2, b'y')]);
        outline.agreed = 1;
        let answer = OutlineAnswer { outline, leads: false };
        let told = stale.iter().map(|id| (NodeId::from_raw(*id), answer.clone())).collect();
        judge(NodeId::from_raw(1), &baseline.voters.all(), &baseline, &mine, &told) != Verdict::Own
    }

    #[test]
    fn issue_14_answers_do_not_overrule_records_that_were_committed_after_the_question() {
        assert!(!gives_up(1, &[&[1, 2, 3]], &[2, 3]));
        assert!(gives_up(2, &[&[1, 2, 3]], &[2, 3]));
        assert!(!gives_up(2, &[&[1, 2, 3]], &[2]));
    }

    #[test]
    fn issue_14_only_a_majority_of_both_sets_overrules_during_a_change_of_voters() {
        let sets: &[&[u128]] = &[&[1, 2, 3], &[1, 4, 5]];
        assert!(!gives_up(3, sets, &[3, 4, 5]), "1 and 2 committed before the change");
        assert!(!gives_up(3, sets, &[2, 3, 5]), "1 and 4 committed after the change");
        assert!(gives_up(3, sets, &[2, 3, 4, 5]));
    }
}
