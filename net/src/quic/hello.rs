//! The first message of a connection, and the closing message that contains the sender's epoch. An epoch is the
//! period of a cluster between two recoveries.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use swarm_model::epoch::Epoch;

/// The prefix of a closing message that contains an epoch.
const MARK: &[u8] = b"epoch:";

/// The first message from the accepting side. The message confirms that the dialing side was admitted. A completed
/// TLS 1.3 handshake alone does not prove admission.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The source address of the dialing side's packets.
    pub(crate) observed: SocketAddr,
    /// The accepting side's epoch, if known.
    pub(crate) epoch: Option<Epoch>,
}

/// The closing message to a node of another epoch, or to a node that was removed from the cluster. `left_out` is
/// true if the receiver was removed.
pub(super) fn closing_message(ours: Epoch, left_out: bool) -> Vec<u8> {
    [MARK, &ours.to_bytes(), &[u8::from(left_out)]].concat()
}

/// The epoch in a closing message, and whether the sender regards this node as removed from the cluster.
pub(crate) fn read_closing_message(words: &[u8]) -> Option<(Epoch, bool)> {
    let (epoch, left_out) = words.strip_prefix(MARK)?.split_first_chunk::<16>()?;
    let left_out = match left_out {
        [0] => false,
        [1] => true,
        _ => return None,
    };
    Some((Epoch::from_bytes(*epoch), left_out))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_of_a_closing_message() {
        let words = closing_message(Epoch { number: 2, mark: 3 }, true);
        let golden = b"epoch:\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01";
        assert_eq!(words, golden);
        assert_eq!(read_closing_message(golden), Some((Epoch { number: 2, mark: 3 }, true)));
    }

    #[test]
    fn other_closing_messages_contain_no_epoch() {
        let words = closing_message(Epoch::FIRST, false);
        let cut = &words[..words.len() - 1];
        for other in [b"removed from the cluster".as_slice(), b"", cut, b"epoch:"] {
            assert_eq!(read_closing_message(other), None);
        }
    }
}
