//! Checks that revisions agree with real time: an operation that begins after an answer was received must not have
//! a lower revision than that answer.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{F, Operation};

/// Returns, for each operation, the highest revision that any client had received when the operation began. `late`
/// contains the writes whose revision is known only from the log. These writes do not count as answered.
pub(super) fn check(operations: &[Operation], late: &BTreeSet<usize>) -> Result<Vec<u64>, String> {
    one_write_a_revision(operations)?;
    // Each moment is a tuple: the time, a flag that is true for an answer and false for a request, and the
    // operation's index. Within the same microsecond, requests sort first, so that the operations count as
    // concurrent.
    let mut moments: Vec<(u64, bool, usize)> = Vec::with_capacity(operations.len() * 2);
    for (at, operation) in operations.iter().enumerate() {
        moments.push((operation.invoked, false, at));
        if operation.revision().is_some() && !late.contains(&at) {
            moments.push((operation.ended(), true, at));
        }
    }
    moments.sort_unstable();
    let mut floors = vec![0; operations.len()];
    let mut newest: Option<&Operation> = None;
    for (_, answer, at) in moments {
        let operation = &operations[at];
        let (revision, floor) = (operation.revision(), newest.and_then(Operation::revision));
        if answer {
            if revision > floor {
                newest = Some(operation);
            }
            continue;
        }
        floors[at] = floor.unwrap_or(0);
        if revision.is_none() {
            continue;
        }
        let in_order = match operation.f {
            F::Read => revision >= floor,
            F::Write => revision > floor,
        };
        if let (false, Some(newest)) = (in_order, newest) {
            return Err(format!("stale: {operation}, begun after the answer to: {newest}"));
        }
    }
    Ok(floors)
}

fn one_write_a_revision(operations: &[Operation]) -> Result<(), String> {
    let mut writes: BTreeMap<u64, &Operation> = BTreeMap::new();
    for operation in operations.iter().filter(|operation| operation.f == F::Write) {
        let Some(revision) = operation.revision() else { continue };
        if let Some(other) = writes.insert(revision, operation) {
            return Err(format!("two writes at one revision: {operation}, and: {other}"));
        }
    }
    Ok(())
}
