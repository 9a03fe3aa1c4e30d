//! Accepts only nodes that the task's namespace may use.

use super::refusal::{Candidate, Refusal};

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    candidate.barrier.map_or(Ok(()), |barrier| Err(Refusal::Fence(barrier)))
}
