//! Checks that the vote, the log and the snapshot in a data directory belong together. Any of the three files may
//! be an old copy that is consistent in itself.
//!
//! Each file is a *table* of the store. The tables themselves make the checks that do not depend on the meaning of
//! the stored data.

use std::path::PathBuf;

use swarm_state::store::{Error, LogTable, Position, SnapshotTable, Table, VoteTable};

use crate::types::{SnapshotMeta, Vote};

/// Positions read from the tables. Comparing them shows which file is an old copy.
#[derive(Debug)]
pub(crate) struct Held {
    votes: PathBuf,
    snapshots: PathBuf,
    /// The newest record, even if it was purged.
    newest: Option<Position>,
    /// The newest record that was purged.
    purged: Option<u64>,
}

impl Held {
    /// Reads the tables before consensus takes them over.
    pub(crate) fn look(log: &LogTable, votes: &VoteTable, snapshots: &SnapshotTable) -> Self {
        Self {
            votes: votes.dir().to_owned(),
            snapshots: snapshots.dir().to_owned(),
            newest: log.last().or(log.purged()),
            purged: log.purged().map(|purged| purged.index),
        }
    }

    /// Checks that the tables are consistent with the order of writes. A node votes in a term before it accepts
    /// records of that term. It takes a snapshot before it purges the records that the snapshot covers. It
    /// truncates its log before it accepts a snapshot that contradicts the log.
    ///
    /// # Errors
    /// [`Error::RolledBack`] names the file that is too old.
    pub(crate) fn check(
        &self,
        vote: Option<Vote>,
        snapshot: Option<&SnapshotMeta>,
    ) -> Result<(), Error> {
        let term = vote.map_or(0, |vote| vote.leader_id.term);
        let log_term = self.newest.map_or(0, |newest| newest.term);
        if term < log_term {
            return Err(Error::RolledBack {
                table: Table::Votes,
                file: self.votes.clone(),
                expected: format!("a vote in term {log_term}"),
                found: format!("a vote in term {term}"),
            });
        }
        let last = snapshot.and_then(|snapshot| snapshot.last_log_id);
        if let Some((last, newest)) = last.zip(self.newest)
            && newest.index >= last.index
            && newest.term < last.leader_id.term
        {
            let last = Position { index: last.index, term: last.leader_id.term };
            return Err(Error::RolledBack {
                table: Table::Snapshots,
                file: self.snapshots.clone(),
                expected: format!("one that matches the log up to record {newest}"),
                found: format!("a snapshot of record {last}"),
            });
        }
        let covered = snapshot.and_then(|snapshot| snapshot.last_log_id).map(|last| last.index);
        if covered < self.purged {
            let at = |index: Option<u64>| {
                index.map_or("no snapshot".into(), |index| format!("a snapshot of record {index}"))
            };
            return Err(Error::RolledBack {
                table: Table::Snapshots,
                file: self.snapshots.clone(),
                expected: at(self.purged),
                found: at(covered),
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types;

    fn held(log_term: u64, purged: Option<u64>) -> Held {
        let newest = (log_term > 0).then_some(Position { index: 9, term: log_term });
        Held { votes: "kv".into(), snapshots: "snapshots".into(), newest, purged }
    }

    fn vote(term: u64) -> Option<Vote> {
        Some(Vote::new(term, types::Id(swarm_model::id::NodeId::from_raw(1))))
    }

    fn meta(index: u64) -> SnapshotMeta {
        SnapshotMeta { last_log_id: Some(types::log_id(1, index)), ..SnapshotMeta::default() }
    }

    fn table(result: Result<(), Error>) -> Option<Table> {
        match result {
            Err(Error::RolledBack { table, .. }) => Some(table),
            Err(error) => panic!("{error}"),
            Ok(()) => None,
        }
    }

    #[test]
    fn vote_or_snapshot_older_than_the_log_is_named() {
        assert_eq!(table(held(0, None).check(None, None)), None);
        assert_eq!(table(held(3, None).check(vote(3), None)), None);
        assert_eq!(table(held(3, None).check(vote(2), None)), Some(Table::Votes));
        assert_eq!(table(held(3, None).check(None, None)), Some(Table::Votes));
        assert_eq!(table(held(0, Some(5)).check(None, Some(&meta(5)))), None);
        assert_eq!(table(held(0, Some(5)).check(None, Some(&meta(4)))), Some(Table::Snapshots));
        assert_eq!(table(held(0, Some(5)).check(None, None)), Some(Table::Snapshots));
    }

    #[test]
    fn snapshot_that_contradicts_the_log_is_named() {
        let check = |term, index| {
            let last_log_id = Some(types::log_id(term, index));
            let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
            table(held(2, None).check(vote(3), Some(&meta)))
        };
        assert_eq!(check(2, 9), None);
        assert_eq!(check(3, 9), Some(Table::Snapshots));
        assert_eq!(check(3, 4), Some(Table::Snapshots));
        // A snapshot beyond the end of the log is valid: it came from the leader, and the node has not yet purged
        // the records that it covers.
        assert_eq!(check(3, 10), None);
    }
}
