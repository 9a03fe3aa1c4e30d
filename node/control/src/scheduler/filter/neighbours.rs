//! Accepts only nodes that meet the rules about other tasks.

use super::refusal::{Candidate, Refusal};

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    candidate.broken.map_or(Ok(()), |relation| Err(Refusal::Neighbours(relation)))
}
