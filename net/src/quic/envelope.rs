//! The datagrams of the relay lane. An *envelope* is a kind (one byte), a node (16 bytes) and a payload.
//!
//! An envelope that does not fit a datagram travels in two halves, each after its kind and a counter.

use bytes::Bytes;
use swarm_model::id::NodeId;

use crate::tunnel::switch::PACKET_MAX;

/// The bytes before the payload.
pub(super) const HEAD: usize = 17;
/// The payload that asks for [`PONG`]. No QUIC packet is this short.
pub(super) const PING: &[u8] = &[0];
pub(super) const PONG: &[u8] = &[1];
const TO: u8 = 0;
const FROM: u8 = 1;
const FIRST_HALF: u8 = 2;
const SECOND_HALF: u8 = 3;
/// Halves that wait for their other half.
const WAITING: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    /// The receiver is to pass the payload on to this node.
    To(NodeId),
    /// The payload is for the receiver, and comes from this node.
    From(NodeId),
}

pub(super) fn seal(label: Label, payload: &[u8]) -> Bytes {
    let (kind, node) = match label {
        Label::To(node) => (TO, node),
        Label::From(node) => (FROM, node),
    };
    [&[kind][..], &node.raw().to_be_bytes(), payload].concat().into()
}

pub(super) fn halves(envelope: &[u8], counter: u8) -> [Bytes; 2] {
    let (first, second) = envelope.split_at(envelope.len() / 2);
    [(FIRST_HALF, first), (SECOND_HALF, second)]
        .map(|(kind, half)| [&[kind, counter][..], half].concat().into())
}

/// Reads the datagrams of one connection.
#[derive(Default)]
pub(super) struct Opener(Vec<Bytes>);

impl Opener {
    /// The label and the payload; `None` for a lone half, and for anything unknown.
    pub(super) fn open(&mut self, mut datagram: Bytes) -> Option<(Label, Bytes)> {
        if let [kind @ (FIRST_HALF | SECOND_HALF), counter, ..] = datagram[..] {
            self.0.resize(WAITING, Bytes::new());
            let slot = &mut self.0[usize::from(counter) % WAITING];
            let other = std::mem::take(slot);
            if !other.starts_with(&[kind ^ 1, counter]) {
                *slot = datagram;
                return None;
            }
            let (a, b) = (&datagram[2..], &other[2..]);
            let parts = if kind == FIRST_HALF { [a, b] } else { [b, a] };
            datagram = parts.concat().into();
        }
        let (kind, rest) = datagram.split_first()?;
        let node = NodeId::from_raw(u128::from_be_bytes(*rest.first_chunk()?));
        let label = match *kind {
            TO => Label::To(node),
            FROM => Label::From(node),
            _ => return None,
        };
        (datagram.len() <= HEAD + PACKET_MAX).then(|| (label, datagram.slice(HEAD..)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_are_joined_in_any_order_and_a_lost_half_costs_one_packet() {
        let label = Label::From(NodeId::from_raw(7));
        let (whole, mut opener) = (seal(label, b"abc"), Opener::default());
        assert_eq!(whole[..], b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07abc"[..]);
        let [[lone, _], [a, b], [c, d]] = [0, 16, 1].map(|counter| halves(&whole, counter));
        let opened = [lone, b, c, a, d, whole].map(|it| opener.open(it));
        assert_eq!(opened[..3], [None, None, None]);
        assert!(opened[3..].iter().all(|it| *it == Some((label, "abc".into()))));
        for odd in [&[][..], &[2], &[2, 0], &[3, 0], &[0; 16], &[9; 20], &[0; 1300]] {
            assert_eq!(opener.open(Bytes::copy_from_slice(odd)), None);
        }
    }
}
