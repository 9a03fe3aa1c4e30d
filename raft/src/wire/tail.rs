//! The messages for tailing. A replica that gets no log records from the leader tails another replica: it fetches
//! the records from that replica instead.

use serde::{Deserialize, Serialize};

use super::{Append, LogAt, SnapshotHello};

/// The first message of a stream. It asks for all records after `after`, or for the whole log if the asking
/// replica has no records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TailAsk {
    /// The newest record that the asker knows to be committed.
    pub(crate) after: Option<LogAt>,
}

/// A message from the tailed replica. It sends these until one of the two sides ends the stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TailNews {
    /// Milliseconds since the sender heard from the leader; `None` if the sender lags far behind.
    Heard(Option<u64>),
    /// The leader's vote, and committed records as that leader would send them.
    Records(Append),
    /// The requested records were purged from the log. A snapshot of the state follows in chunks, and then the
    /// stream ends.
    Snapshot(SnapshotHello),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{AppendRequest, log_id};
    use crate::wire::Ballot;
    use swarm_model::id::NodeId;
    use swarm_net::frame;

    #[test]
    fn format_is_pinned() {
        let ask = TailAsk { after: Some(LogAt { term: 3, index: 9 }) };
        assert_eq!(frame::encode(&ask)[..], [1, 1, 3, 9]);
        let heard = TailNews::Heard(Some(7));
        assert_eq!(frame::encode(&heard)[..], [1, 0, 1, 7]);
        let vote = Ballot { term: 3, node: NodeId::from_raw(9), committed: true };
        let request = AppendRequest {
            vote: vote.into(),
            prev_log_id: Some(log_id(2, 7)),
            entries: Vec::new(),
            leader_commit: None,
        };
        let records = TailNews::Records(Append::from(&request));
        assert_eq!(frame::encode(&records)[..], [1, 1, 3, 9, 1, 1, 2, 7, 0, 0, 0]);
        let head = Default::default();
        let snapshot = TailNews::Snapshot(SnapshotHello { vote, head, length: 4, crc: 5 });
        assert_eq!(frame::encode(&snapshot)[..], [1, 2, 3, 9, 1, 0, 0, 0, 0, 4, 5]);
    }
}
