//! Checks the reads and writes of one register (a named value). In the order of revisions, each read must return
//! the value of the newest write before it.

use std::collections::BTreeMap;

use super::Floored;
use crate::history::{F, Operation, Outcome};

/// Checks the operations on the register `key`. Each operation comes with its floor: the highest revision that any
/// client had received before the operation began.
pub(super) fn check(key: &str, operations: &[Floored<'_>]) -> Result<(), String> {
    // Writes without an answer, by value. Each takes effect at most once.
    let mut open: BTreeMap<Option<u64>, Floored<'_>> = BTreeMap::new();
    let mut placed: Vec<(u64, bool, &Operation)> = Vec::with_capacity(operations.len());
    for (operation, floor) in operations {
        if let Some(revision) = operation.revision() {
            placed.push((revision, operation.f == F::Read, operation));
        } else if operation.f == F::Write && operation.outcome != Outcome::Failed {
            open.insert(operation.value, (operation, *floor));
        }
    }
    placed.sort_by_key(|(revision, read, _)| (*revision, *read));
    let mut holds = None;
    let mut held_since = None;
    for (revision, _, operation) in placed {
        if operation.value != holds && operation.f == F::Read {
            let write = open.remove(&operation.value);
            let possible = write.is_some_and(|(write, floor)| {
                write.invoked < operation.ended() && floor < revision
            }) && held_since.is_none_or(|held_since| held_since < revision);
            if !possible {
                let held = holds.map_or("nothing".to_owned(), |value: u64| value.to_string());
                let why = explain(operation, operations);
                return Err(format!("{key} held {held}: {operation}: {why}"));
            }
        }
        // The replaced value cannot reappear: the write that produced it either has a known revision or was
        // already taken out of `open`.
        holds = operation.value;
        held_since = Some(revision);
    }
    Ok(())
}

/// Explains why the value that `read` returned is impossible.
fn explain(read: &Operation, operations: &[Floored<'_>]) -> String {
    let mut writes = operations.iter().map(|(operation, _)| operation).filter(|o| o.f == F::Write);
    match writes.find(|write| write.value == read.value) {
        None if read.value.is_none() => "the register was never removed".to_owned(),
        None => "this value was never written".to_owned(),
        Some(write) => format!("contradicts the {write}"),
    }
}
