//! Invariant M: the term and the log of a node never go back, not even after a power cut. The applied revision
//! never goes back within an incarnation.
//!
//! A node's status may show a term or record shortly before the node writes it to disk. This is safe, because
//! either no other node has been told about the term or record yet, or a majority has already stored it elsewhere.
//! A power cut can therefore undo the latest status. For this reason, the first status after a restart is compared
//! with the node's status from a few polls before the restart.

use std::collections::{BTreeMap, VecDeque};

use super::Verdict;

/// Number of polls after which a state that a node has reported must be on disk. Together, these polls take longer
/// than two syncs.
const LOOKS_TO_DISK: usize = 3;

/// The progress of a node at one poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Seen {
    /// The incarnation of the node's daemon.
    pub life: u32,
    /// The term.
    pub term: u64,
    /// The newest record that the node has applied.
    pub applied: u64,
    /// The newest record in the node's log.
    pub last_log: u64,
}

/// The last observed progress of every node.
#[derive(Debug, Default)]
pub struct Progress {
    nodes: BTreeMap<u32, Past>,
}

/// The progress of a node at earlier polls.
#[derive(Debug, Default)]
struct Past {
    recent: VecDeque<Seen>,
    durable: Seen,
}

impl Progress {
    /// Forgets a node that lost its replica and gets a new replica from the other nodes.
    pub fn forget(&mut self, number: u32) {
        self.nodes.remove(&number);
    }

    /// Records `now` as the latest progress of a node.
    ///
    /// # Errors
    /// When the node's term, log or applied revision has gone back.
    pub fn see(&mut self, number: u32, now: Seen) -> Verdict {
        let past = self.nodes.entry(number).or_default();
        if past.recent.back().is_some_and(|last| last.life != now.life) {
            past.recent.clear();
            if now.last_log < past.durable.applied {
                return Err(format!(
                    "M: n{number} had applied revision {}, but after a restart its log ends at {}",
                    past.durable.applied, now.last_log
                ));
            }
        }
        let last = past
            .recent
            .back()
            .copied()
            .unwrap_or(Seen { term: past.durable.term, ..Seen::default() });
        if now.term < last.term {
            return Err(format!("M: n{number} went back from term {} to {}", last.term, now.term));
        }
        if now.applied < last.applied {
            return Err(format!(
                "M: n{number} went back from revision {} to {}",
                last.applied, now.applied
            ));
        }
        past.recent.push_back(now);
        if past.recent.len() > LOOKS_TO_DISK
            && let Some(settled) = past.recent.pop_front()
        {
            past.durable.term = past.durable.term.max(settled.term);
            past.durable.applied = past.durable.applied.max(settled.applied);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(life: u32, term: u64, applied: u64, last_log: u64) -> Seen {
        Seen { life, term, applied, last_log }
    }

    fn after(looks: usize) -> Progress {
        let mut progress = Progress::default();
        for _ in 0..looks {
            assert_eq!(progress.see(1, seen(1, 3, 7, 9)), Ok(()));
        }
        progress
    }

    #[test]
    fn going_back_within_a_life_is_found() {
        assert!(after(1).see(1, seen(1, 2, 7, 9)).is_err(), "the term went back");
        assert!(after(1).see(1, seen(1, 3, 6, 9)).is_err(), "the applied revision went back");
    }

    #[test]
    fn a_forgotten_term_or_record_is_found_once_it_must_be_on_disk() {
        assert_eq!(after(1).see(1, seen(2, 2, 5, 5)), Ok(()), "it may not be on disk yet");
        assert_eq!(after(9).see(1, seen(2, 3, 5, 7)), Ok(()), "unapplied records may be lost");
        assert!(after(9).see(1, seen(2, 2, 5, 7)).is_err(), "a vote was forgotten");
        assert!(after(9).see(1, seen(2, 3, 3, 6)).is_err(), "a committed record was lost");
    }
}
