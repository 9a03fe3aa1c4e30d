//! Accepts only nodes whose taints allow a new task.

use super::{Candidate, Refusal};
use crate::taints;

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    if !candidate.barred || candidate.lacks_root {
        return Ok(());
    }
    match taints::untolerated(candidate.template, candidate.node) {
        Some(taint) => Err(Refusal::Taint(taint)),
        None => Ok(()),
    }
}
