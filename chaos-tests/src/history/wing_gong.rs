//! Checks whether each register (one key of a history) is linearizable. The check looks only at the times and
//! values of operations, not at revisions. It uses the search of Wing and Gong (1993) with Lowe's cache of visited
//! states (2017). Registers are checked separately, since a history is linearizable if each of its registers is.

mod calls;

use std::collections::HashSet;

use super::{F, History, Operation, Outcome};
use calls::{Calls, Done};

/// A register with more operations than this is not searched.
pub const OPERATIONS_MAX: usize = 1000;
/// Number of steps after which the search for a register is abandoned.
const STEPS_MAX: u64 = 5_000_000;

/// The result for a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Checked {
    /// Number of linearizable registers.
    pub registers: usize,
    /// Total number of operations on the linearizable registers.
    pub operations: usize,
    /// Number of registers without a verdict, because they had too many operations or too many concurrent
    /// operations.
    pub given_up: usize,
}

/// The result for a register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// There is a valid order.
    Linearizable,
    /// There is no valid order.
    Not {
        /// The operation that could not be added to the longest valid prefix of an order.
        stuck_at: String,
    },
    /// The register had too many operations or too many concurrent operations.
    GaveUp,
}

/// Checks every register of a history.
///
/// # Errors
/// Names the first register that is not linearizable.
pub fn check(history: &History) -> Result<Checked, String> {
    let mut checked = Checked::default();
    for (key, operations) in history.by_key() {
        match register(&operations) {
            Verdict::Linearizable => {
                checked.registers += 1;
                checked.operations += operations.len();
            }
            Verdict::Not { stuck_at } => {
                return Err(format!("{key} is not linearizable: {stuck_at}"));
            }
            Verdict::GaveUp => checked.given_up += 1,
        }
    }
    Ok(checked)
}

/// Searches for a valid order of the operations of one register.
pub fn register(operations: &[&Operation]) -> Verdict {
    let reads =
        operations.iter().filter(|o| o.f == F::Read && matches!(o.outcome, Outcome::Ok { .. }));
    let seen: HashSet<Option<u64>> = reads.map(|read| read.value).collect();
    let counts: Vec<&Operation> =
        operations.iter().copied().filter(|o| matters(o, &seen)).collect();
    if counts.len() > OPERATIONS_MAX {
        return Verdict::GaveUp;
    }
    search(&counts)
}

/// Failed operations did not happen, and reads without an answer give no information. An unanswered write only
/// matters if a read has `seen` its value. All other unanswered writes can be left out of a valid order.
fn matters(operation: &Operation, seen: &HashSet<Option<u64>>) -> bool {
    match operation.outcome {
        Outcome::Ok { .. } => true,
        Outcome::Failed => false,
        Outcome::Unknown => operation.f == F::Write && seen.contains(&operation.value),
    }
}

/// A step of the search: the operation that took effect, and the content of the register before that operation.
type Step = (usize, Option<u64>);

fn search(operations: &[&Operation]) -> Verdict {
    let mut calls = Calls::new(operations);
    let mut answered = operations.iter().filter(|o| o.ended() != u64::MAX).count();
    let mut done = Done::new(operations.len());
    let mut tried: HashSet<(Done, Option<u64>)> = HashSet::new();
    let (mut taken, mut holds): (Vec<Step>, Option<u64>) = (Vec::new(), None);
    let mut stuck: Option<(usize, usize)> = None;
    let (mut at, mut steps) = (calls.first(), 0_u64);
    // Writes without an answer may take effect after everything else, so the search is complete once all answered
    // operations are ordered.
    while answered > 0 {
        steps += 1;
        if steps > STEPS_MAX {
            return Verdict::GaveUp;
        }
        if let Some(operation) = calls.invoked(at) {
            let now = effect(operations[operation], holds);
            let fresh = now.is_some_and(|now| {
                done.set(operation, true);
                tried.insert((done.clone(), now)) || {
                    done.set(operation, false);
                    false
                }
            });
            match now.filter(|_| fresh) {
                Some(now) => {
                    taken.push((operation, holds));
                    holds = now;
                    answered -= usize::from(operations[operation].ended() != u64::MAX);
                    calls.lift(operation);
                    at = calls.first();
                }
                None => at = calls.next(at),
            }
            continue;
        }
        // The search has reached the answer of an operation that is not in the order yet. An operation must take
        // effect before its answer, so the search backtracks.
        if let Some(operation) = calls.answered(at) {
            stuck = stuck.max(Some((taken.len(), operation)));
        }
        let Some((operation, before)) = taken.pop() else {
            let stuck_at = stuck.map(|(_, at)| operations[at].to_string());
            return Verdict::Not { stuck_at: stuck_at.unwrap_or_default() };
        };
        holds = before;
        done.set(operation, false);
        answered += usize::from(operations[operation].ended() != u64::MAX);
        calls.put_back(operation);
        at = calls.after_invocation(operation);
    }
    Verdict::Linearizable
}

/// The content of the register after `operation`. `None` if the operation could not have had this answer.
fn effect(operation: &Operation, holds: Option<u64>) -> Option<Option<u64>> {
    match operation.f {
        F::Write => Some(operation.value),
        F::Read => (operation.value == holds).then_some(holds),
    }
}
