//! Invariant E of docs/design/reliability.md: there is at most one leader per term.

use std::collections::BTreeMap;

use swarm_model::id::NodeId;
use swarm_model::meta::Term;

use super::Look;

/// The known leader of each term.
#[derive(Debug, Default)]
pub struct OneLeaderATerm {
    leaders: BTreeMap<Term, NodeId>,
}

impl OneLeaderATerm {
    /// Compares the leader that a node reports with the known leader.
    ///
    /// # Errors
    /// Names two leaders of the same term.
    pub fn see(&mut self, look: &Look) -> Result<(), String> {
        look.info.leader.map_or(Ok(()), |leader| self.led(look.info.term, leader))
    }

    /// Compares `leader` with the known leader of `term`. Records `leader` if none is known yet.
    ///
    /// # Errors
    /// Names two leaders of the same term.
    pub fn led(&mut self, term: Term, leader: NodeId) -> Result<(), String> {
        let known = *self.leaders.entry(term).or_insert(leader);
        if known == leader {
            Ok(())
        } else {
            Err(format!("{known} and {leader} both lead term {term}"))
        }
    }
}
