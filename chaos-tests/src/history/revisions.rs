//! Checks a history by the revisions in its answers. A history lists the clients' reads and writes of registers
//! (named values), with their times and answers. When the answers are sorted by revision, they must match what a
//! single copy of the state would have answered. That order must also agree with real time. The check takes O(n
//! log n) time for all registers together.
//!
//! The outcome of an unanswered write is taken from the log. Without a log, the outcome is inferred from the
//! values that reads returned.

mod real_time;
mod register;
mod resolve;

use std::collections::{BTreeMap, BTreeSet};

use super::{F, History, Operation, Outcome};

/// A write in the committed log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The register.
    pub key: String,
    /// The new value of the register.
    pub value: Option<u64>,
    /// The revision.
    pub revision: u64,
}

/// What is known about a run in addition to the answers.
#[derive(Debug, Clone, Copy)]
pub enum Evidence<'a> {
    /// No evidence. The outcome of an unanswered write stays unknown unless a read returned its value. A history
    /// should therefore end with reads of all registers.
    Nothing,
    /// All writes that were committed at revision `from` or later.
    Log {
        /// The first revision of the log.
        from: u64,
        /// The writes in the log.
        writes: &'a [Written],
    },
}

/// The result of the check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Checked {
    /// Number of operations with a known position in the order.
    pub placed: usize,
    /// Number of answered operations without a revision, which are not checked.
    pub unplaced: usize,
    /// Number of unanswered writes that took effect according to the log.
    pub resolved: usize,
    /// Number of unanswered writes that did not take effect: the log covers the whole history, and lacks them.
    pub refuted: usize,
}

/// Checks a history.
///
/// # Errors
/// The first answer that a single copy of the state would not have given, or the reason why the history cannot be
/// checked.
pub fn check(history: &History, evidence: Evidence<'_>) -> Result<Checked, String> {
    let mut operations = history.operations.clone();
    usable(history)?;
    let resolved = resolve::resolve(&mut operations, evidence)?;
    let floors = real_time::check(&operations, &resolved.late)?;
    let history = History { operations };
    let mut registers: BTreeMap<&str, Vec<Floored<'_>>> = BTreeMap::new();
    for (operation, floor) in history.operations.iter().zip(floors) {
        registers.entry(&operation.key).or_default().push((operation, floor));
    }
    for (key, operations) in registers {
        register::check(key, &operations)?;
    }
    let answered = |operation: &&_| matches!(operation, Outcome::Ok { .. });
    let outcomes = || history.operations.iter().map(|operation| &operation.outcome);
    let placed = history.operations.iter().filter(|o| o.revision().is_some()).count();
    let answers = outcomes().filter(answered).count();
    let (unplaced, refuted) = (answers - placed, resolved.never);
    Ok(Checked { placed, unplaced, resolved: resolved.late.len(), refuted })
}

/// An operation, and the highest revision that any client had received before the operation began.
type Floored<'a> = (&'a Operation, u64);

/// Checks that no value is written twice to a register.
fn usable(history: &History) -> Result<(), String> {
    let mut written = BTreeSet::new();
    let writes = history.operations.iter().filter(|operation| operation.f == F::Write);
    for operation in writes {
        if !written.insert((&operation.key, operation.value)) {
            return Err(format!("the history cannot be checked: a second {operation}"));
        }
    }
    Ok(())
}
