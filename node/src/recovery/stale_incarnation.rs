//! Decides whether this process is an old incarnation of its node. Peers may report a newer incarnation, but such
//! a report is unreliable if the peer's log has a different history, for example because the peer belongs to a
//! copy of the cluster.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;

/// Whether a peer's log has the same history as this node's log. If the histories differ, the peer's information
/// may be about a copy of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    /// There is no sign of different histories.
    Same,
    /// The logs have records of different terms at one position, and this node does not know which record is
    /// committed.
    Unclear,
    /// The histories differ.
    Other,
}

/// The reasons why peers consider this process an old incarnation of its node. If a peer's log conflicts with the
/// local log, the peer may be reporting on a copy of this node. In that case, the majority of the voters decides.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    reason: Option<String>,
    is_certain: bool,
    alike: BTreeSet<NodeId>,
    unlike: BTreeSet<NodeId>,
}

impl Doubts {
    /// Notes the answer of `peer`. `doubt` is the peer's reason to consider this process an old incarnation, if it
    /// has one.
    pub(super) fn note(&mut self, peer: NodeId, history: History, doubt: Option<String>) {
        let (to, from) = match history {
            History::Same => (&mut self.alike, &mut self.unlike),
            History::Unclear | History::Other => (&mut self.unlike, &mut self.alike),
        };
        from.remove(&peer);
        to.insert(peer);
        if let Some(reason) = doubt.filter(|_| history != History::Other) {
            self.is_certain |= history == History::Same;
            self.reason = Some(reason);
        }
    }

    /// The reason, if this process is confirmed to be an old incarnation.
    pub(super) fn confirmed(&self, voters: &BTreeSet<NodeId>) -> Option<&str> {
        self.reason.as_deref().filter(|_| self.is_certain || self.most_differ(voters))
    }

    /// Whether the doubts are dispelled: either no peer has raised a doubt, or most voters have the same log as
    /// this node, `me`.
    pub(super) fn refuted(&self, me: NodeId, voters: &BTreeSet<NodeId>) -> bool {
        self.reason.is_none() || self.most_agree(me, voters)
    }

    /// Whether the comparison of logs is decided. It is decided if no log conflicts with the log of this node
    /// (`me`), if most voters agree with this node's log, or if most voters disagree with it.
    pub(super) fn is_settled(&self, me: NodeId, voters: &BTreeSet<NodeId>) -> bool {
        self.unlike.is_empty() || self.most_differ(voters) || self.most_agree(me, voters)
    }

    fn most_agree(&self, me: NodeId, voters: &BTreeSet<NodeId>) -> bool {
        let alike = voters.iter().filter(|id| **id == me || self.alike.contains(id)).count();
        alike > voters.len() / 2
    }

    fn most_differ(&self, voters: &BTreeSet<NodeId>) -> bool {
        self.unlike.intersection(voters).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::History::{Other, Same, Unclear};
    use super::*;

    #[test]
    fn peer_with_a_conflicting_log_does_not_decide_alone() {
        let id = NodeId::from_raw;
        let voters: BTreeSet<_> = [1, 2, 3].map(id).into();
        let state = |answers: &[(u128, History, bool)]| {
            let mut doubts = Doubts::default();
            for (peer, history, doubt) in answers {
                doubts.note(id(*peer), *history, doubt.then(|| "old".to_owned()));
            }
            (doubts.confirmed(&voters).is_some(), doubts.refuted(id(1), &voters))
        };
        assert_eq!(state(&[(2, Same, false)]), (false, true));
        assert!(state(&[(2, Same, true)]).0);
        assert_eq!(state(&[(2, Other, true)]), (false, true));
        // With an unclear history, the answer of the third voter decides.
        assert_eq!(state(&[(2, Unclear, true)]), (false, false));
        assert_eq!(state(&[(2, Unclear, true), (3, Same, false)]), (false, true));
        assert!(state(&[(2, Unclear, true), (3, Unclear, true)]).0);
    }
}
