//! Refuses a node that cannot run the task: it has no root for a container, or an image is known not to support
//! its platform.

use super::{Candidate, Refusal};

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    match candidate.lacks.get(candidate.node.description.arch.as_str()) {
        _ if candidate.lacks_root => Err(Refusal::Rootless),
        Some(platform) => Err(Refusal::Platform(platform)),
        None => Ok(()),
    }
}
