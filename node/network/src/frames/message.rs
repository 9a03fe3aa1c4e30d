//! Messages that two data planes exchange to measure their network path. The messages are sent as frames. Pure.

use super::packet::OFFLOAD_LENGTH;

/// Values of a frame's first byte. These values mark the frame as a probe or an answer rather than a packet.
const PROBE: u8 = 0x40;
const ANSWER: u8 = 0x41;
/// Length of a message.
const LENGTH: usize = OFFLOAD_LENGTH + 12;

/// A message between two data planes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Message {
    /// A probe with its id. Padding may follow, to test the path MTU.
    Probe(u32),
    /// The answer to a probe: the probe's id, and the number of frames that the answering node has received under
    /// the probe's encryption key.
    Answer(u32, u64),
}

impl Message {
    pub(crate) fn encode(self) -> [u8; LENGTH] {
        let (kind, id, count) = match self {
            Self::Probe(id) => (PROBE, id, 0),
            Self::Answer(id, count) => (ANSWER, id, count),
        };
        let mut bytes = [0; LENGTH];
        bytes[0] = kind;
        bytes[OFFLOAD_LENGTH..OFFLOAD_LENGTH + 4].copy_from_slice(&id.to_be_bytes());
        bytes[OFFLOAD_LENGTH + 4..].copy_from_slice(&count.to_be_bytes());
        bytes
    }

    /// Reads the content of a frame; `None` if the content is a packet instead of a message.
    pub(crate) fn decode(content: &[u8]) -> Option<Self> {
        let (bytes, _padding) = content.split_first_chunk::<LENGTH>()?;
        let id = u32::from_be_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]);
        match bytes[0] {
            PROBE => Some(Self::Probe(id)),
            ANSWER => Some(Self::Answer(id, u64::from_be_bytes(*bytes.last_chunk()?))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_told_from_packets() {
        for message in [Message::Probe(7), Message::Answer(u32::MAX, 1 << 40)] {
            let padded = [&message.encode()[..], &[0; 99]].concat();
            assert_eq!(Message::decode(&padded), Some(message));
            assert_eq!(Message::decode(&padded[..LENGTH - 1]), None);
        }
        assert_eq!(Message::decode(&[0x80; 60]), None, "a segment of a packet is not a message");
    }
}
