//! Rejects data that contradicts locally committed records. A leader can lack a committed record for two reasons:
//! it was elected by replicas that were restored from old copies, or it comes from a copy of the cluster that
//! continued independently.
//!
//! openraft does not check for such contradictions: it accepts any incoming record at the index of a committed
//! record. This module only rejects the data; the node decides what to do about such a leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_model::id::NodeId;
use swarm_net::views::Views;
use swarm_state::mistake::{Mistake, planted};
use tokio::sync::Notify;

use crate::log_summary::{Records, Relation};
use crate::types::{AppendRequest, LogId};

/// Compares incoming data with this replica. Clones share their state.
#[derive(Clone)]
pub(crate) struct Guard {
    records: Records,
    views: Views,
    /// Notified of each contradiction.
    doubt: Arc<Notify>,
    /// Notified of each message from a leader of an earlier term.
    older: Arc<Notify>,
    /// The index of the last contradiction, so that each contradiction is logged only once.
    found: Arc<AtomicU64>,
}

impl Guard {
    pub(crate) fn new(records: Records, views: Views) -> Self {
        Self { records, views, doubt: Arc::default(), older: Arc::default(), found: Arc::default() }
    }

    /// Waits until something was rejected.
    pub(crate) async fn contradicted(&self) {
        self.doubt.notified().await;
    }

    /// Waits until a message of a leader from an earlier term has arrived.
    pub(crate) async fn refused_older_leader(&self) {
        self.older.notified().await;
    }

    /// Reports a leader whose `term` is earlier than this node's. Returns whether it is.
    pub(crate) fn note_if_older(&self, term: u64) -> bool {
        let is_older = term < self.records.term();
        if is_older {
            self.older.notify_one();
        }
        is_older
    }

    /// The index below which all records are committed.
    fn agreed(&self) -> u64 {
        let applied = self.views.peek().revision.0;
        if applied == 0 { 0 } else { applied + 1 }
    }

    /// The term of the newest applied record.
    pub(crate) fn applied_term(&self) -> Option<u64> {
        self.records.term_at(self.agreed().checked_sub(1)?)
    }

    /// Whether the records of `request` agree with the locally committed records. Records from a deposed leader
    /// are allowed through, because openraft ignores them and responds with the new term.
    pub(crate) fn allows(&self, from: NodeId, request: &AppendRequest) -> bool {
        if self.note_if_older(request.vote.leader_id.term) {
            return true;
        }
        let sent = request.prev_log_id.into_iter();
        let sent = sent.chain(request.entries.iter().map(|entry| entry.log_id));
        let other = contradiction(sent, self.agreed(), |index| self.records.term_at(index));
        other.is_none_or(|other| self.refuse(from, other))
    }

    /// Whether a snapshot that ends with `last` agrees with the records that are committed here.
    pub(crate) async fn allows_snapshot(&self, from: NodeId, last: LogId) -> bool {
        let agreed = self.agreed();
        let newest = agreed.checked_sub(1).and_then(|index| self.records.term_at(index));
        let behind = last.index < agreed && newest.is_some_and(|term| last.leader_id.term > term);
        let other = contradiction([last], agreed, |index| self.records.term_at(index));
        if behind || other.is_some() {
            return self.refuse(from, last);
        }
        // Compare before the snapshot is installed, because the installation removes the local records that the
        // comparison needs.
        if agreed == 0 || !self.is_of_another_history(from).await {
            return true;
        }
        self.refuse(from, last)
    }

    async fn is_of_another_history(&self, peer: NodeId) -> bool {
        let Ok(mine) = self.records.outline(&[]).await else { return false };
        let Ok(Some(theirs)) = self.records.of(peer, &mine.ends()).await else { return false };
        let Ok(mine) = self.records.outline(&theirs.outline.ends()).await else { return false };
        matches!(mine.relate(&theirs.outline), Relation::Diverged(_))
    }

    /// Reports a contradiction. Returns false, unless a test has injected a bug.
    fn refuse(&self, from: NodeId, other: LogId) -> bool {
        if planted(Mistake::CutAgreed) {
            return true;
        }
        if self.found.swap(other.index, Ordering::Relaxed) != other.index {
            tracing::warn!(
                peer = %from,
                term = other.leader_id.term,
                log_index = other.index,
                "a leader's records contradict the records that are committed here: they are rejected"
            );
        }
        self.doubt.notify_one();
        false
    }
}

/// The first record in `sent` that has the same index as a committed record but a different term.
fn contradiction(
    sent: impl IntoIterator<Item = LogId>,
    agreed: u64,
    term_at: impl Fn(u64) -> Option<u64>,
) -> Option<LogId> {
    let old = sent.into_iter().take_while(|id| id.index < agreed);
    old.into_iter().find(|id| term_at(id.index).is_some_and(|term| term != id.leader_id.term))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn only_a_different_record_at_a_committed_index_is_a_contradiction() {
        // Records 0 to 9, with five records per term. Records 0 to 2 were purged.
        let term_at = |index| (3..10).contains(&index).then_some(1 + index / 5);
        let check = |sent: &[(u64, u64)], agreed, expect: Option<u64>| {
            let sent = sent.iter().map(|(term, index)| log_id(*term, *index));
            let found = contradiction(sent, agreed, term_at).map(|id| id.index);
            assert_eq!(found, expect, "agreed: {agreed}");
        };
        check(&[(1, 4), (2, 5), (2, 6)], 10, None);
        check(&[(1, 4), (3, 5), (3, 6)], 10, Some(5));
        check(&[(1, 4), (3, 5), (3, 6)], 6, Some(5));
        // The local record is not committed, so the leader's record replaces it.
        check(&[(1, 4), (3, 5), (3, 6)], 5, None);
        check(&[(3, 9)], 9, None);
        // Purged records cannot be compared.
        check(&[(3, 1), (3, 2)], 10, None);
        check(&[], 10, None);
    }
}
