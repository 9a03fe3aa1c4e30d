//! Limits the number of tasks of a service on one node. Tasks that are still ending count too.

use super::{Candidate, Refusal};

pub(super) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    match candidate.template.placement.max_replicas_per_node {
        _ if candidate.listeners > 0 => Err(Refusal::Listener),
        0 => Ok(()),
        most if candidate.held < most => Ok(()),
        most => Err(Refusal::MaxPerNode(most)),
    }
}
