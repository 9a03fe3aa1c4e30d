//! Refuses a node if an image of the task is known not to support the node's platform.

use super::{Candidate, Refusal};

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    match candidate.lacks.get(candidate.node.description.arch.as_str()) {
        Some(platform) => Err(Refusal::Platform(platform)),
        None => Ok(()),
    }
}
