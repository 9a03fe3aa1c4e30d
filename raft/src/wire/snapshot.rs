//! The messages before and after the chunks of a snapshot, and the header that is stored beside a snapshot.

use serde::{Deserialize, Serialize};

use super::{Ballot, LogAt, Members, log_at};
use crate::types::{LogId, Membership, Snapshot, SnapshotMeta, StoredMembership};

/// The position of a snapshot in the log, and the members at that position.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    last: Option<LogAt>,
    members_at: Option<LogAt>,
    members: Members,
}

impl From<&SnapshotMeta> for SnapshotHead {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last: log_at(meta.last_log_id.as_ref()),
            members_at: log_at(meta.last_membership.log_id().as_ref()),
            members: meta.last_membership.membership().into(),
        }
    }
}

impl TryFrom<SnapshotHead> for SnapshotMeta {
    type Error = String;

    fn try_from(head: SnapshotHead) -> Result<Self, String> {
        // If the log had no membership record, the snapshot has an empty membership. That case needs special
        // handling, because `Membership::try_from` refuses an empty membership.
        let membership = if head.members == Members::default() {
            Membership::default()
        } else {
            Membership::try_from(head.members)?
        };
        let at = head.members_at.map(LogId::from);
        Ok(Self {
            last_log_id: head.last.map(LogId::from),
            last_membership: StoredMembership::new(at, membership),
        })
    }
}

/// The leader's message before the chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotHello {
    pub(crate) vote: Ballot,
    pub(crate) head: SnapshotHead,
    /// Bytes in all chunks together.
    pub(crate) length: u64,
    /// The CRC-32C of those bytes.
    pub(crate) crc: u32,
}

impl SnapshotHello {
    /// Creates the message that announces `snapshot`. `vote` is the vote of the leader that sends the message.
    pub(crate) fn of(vote: Ballot, snapshot: &Snapshot) -> Self {
        Self {
            vote,
            head: (&snapshot.meta).into(),
            length: u64::try_from(snapshot.snapshot.len()).unwrap_or(u64::MAX),
            crc: crc32c::crc32c(&snapshot.snapshot),
        }
    }
}

/// The follower's message after the last chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SnapshotAnswer {
    /// The snapshot is installed, or was not needed. The value is the follower's vote, from which the sender
    /// learns whether it is still the leader.
    Installed(Ballot),
    /// The received bytes do not match the announcement.
    Damaged,
    /// The follower cannot install the snapshot.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Id, log_id};
    use std::collections::{BTreeMap, BTreeSet};
    use swarm_net::frame;

    #[test]
    fn head_is_pinned_and_round_trips() {
        let membership = Membership::new(
            vec![BTreeSet::from([Id::from(1)])],
            BTreeMap::from([(Id::from(1), ()), (Id::from(2), ())]),
        );
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(2, 5)),
            last_membership: StoredMembership::new(
                Some(log_id(1, 3)),
                membership.expect("the voter is a member"),
            ),
        };
        let head = SnapshotHead::from(&meta);
        assert_eq!(frame::encode(&head)[..], [1, 1, 2, 5, 1, 1, 3, 1, 1, 1, 2, 1, 2]);
        assert_eq!(SnapshotMeta::try_from(head), Ok(meta));
    }

    #[test]
    fn head_of_an_empty_state_round_trips() {
        let meta = SnapshotMeta::default();
        assert_eq!(SnapshotMeta::try_from(SnapshotHead::from(&meta)), Ok(meta));
    }
}
