//! The codec for all messages between nodes. A message is a version byte followed by the model's encoding, and has
//! a size limit.
//!
//! A message is encoded in the oldest version that can express it, so older nodes can read every message that uses
//! no new fields.
//!
//! Types on the wire are append-only enums and plain structs. They must not be recursive or have sequences of
//! zero-sized elements, because either would let a few bytes of input consume a lot of memory. Storage formats are
//! defined elsewhere.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::encoding::{self, Format};

/// The largest message between two nodes, in bytes.
pub const MAX_FRAME: usize = 4 << 20;
/// The oldest version of messages.
const FIRST: u8 = 1;
/// The newest message version that this build knows. The build also reads and writes all earlier versions.
pub const FORMAT: u8 = Format::NEWEST.version(FIRST);

/// Why bytes are not a valid message. Nothing was changed; resending the same bytes would fail too.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The message is empty: even the version is missing.
    #[error("the message is empty")]
    Empty,
    /// The message has a version that this build does not know.
    #[error("message format {found} is not supported: this node reads formats {FIRST} to {FORMAT}")]
    Version {
        /// The version in the message.
        found: u8,
    },
    /// The message is over the size limit.
    #[error("a message of {size} bytes is over the limit of {MAX_FRAME} bytes")]
    TooLarge {
        /// The announced or received length.
        size: usize,
    },
    /// The bytes cannot be decoded as the expected type.
    #[error("the message is malformed: {reason}")]
    Malformed {
        /// The decoder's error.
        reason: String,
    },
    /// Bytes are left after the value.
    #[error("the message has {surplus} bytes after its end")]
    Trailing {
        /// Number of bytes left.
        surplus: usize,
    },
}

/// Writes `message` with its format version in front.
///
/// The result may exceed [`MAX_FRAME`]; the transport then refuses to send it.
pub fn encode<T: Serialize + ?Sized>(message: &T) -> Bytes {
    let bytes = encoding::encode(FIRST, Format::First, message);
    bytes.expect("plain data encodes into memory").into()
}

/// The format of a message; `None` if the message is empty or its version is unknown.
pub fn format(bytes: &[u8]) -> Option<Format> {
    Format::of_version(*bytes.first()?, FIRST)
}

/// Decodes the output of [`encode`].
///
/// # Errors
/// When `bytes` is empty or too long, has an unknown version, is malformed, or has trailing bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FrameError> {
    if bytes.len() > MAX_FRAME {
        return Err(FrameError::TooLarge { size: bytes.len() });
    }
    let (&found, body) = bytes.split_first().ok_or(FrameError::Empty)?;
    let format = Format::of_version(found, FIRST).ok_or(FrameError::Version { found })?;
    match encoding::decode(format, body) {
        Ok((value, 0)) => Ok(value),
        Ok((_, surplus)) => Err(FrameError::Trailing { surplus }),
        Err(error) => Err(FrameError::Malformed { reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde::Deserialize;
    use swarm_model::assignment::AssignmentMessage;
    use swarm_model::fuzz::sample;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Sample {
        Empty,
        Full { id: u64, name: String, body: Vec<u8> },
    }

    #[test]
    fn the_format_is_pinned() {
        let sample = Sample::Full { id: 300, name: "ab".into(), body: vec![7, 8] };
        assert_eq!(encode(&sample)[..], [1, 1, 251, 44, 1, 2, b'a', b'b', 2, 7, 8]);
        assert_eq!(encode(&Sample::Empty)[..], [1, 0]);
    }

    fn golden(hex: &str) -> Vec<u8> {
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).expect("text"), 16);
        hex.trim().as_bytes().chunks(2).map(|pair| byte(pair).expect("hex")).collect()
    }

    #[test]
    fn a_message_of_todays_format_is_pinned() {
        let [_full, today] = sample::assignments();
        let hex = include_str!("../golden/assignment-2.hex").trim();
        let written: String = encode(&today).iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(written, hex);
        let bytes = golden(hex);
        assert_eq!(bytes[0], 2);
        assert_eq!(decode::<AssignmentMessage>(&bytes).as_ref(), Ok(&today));
    }

    #[test]
    fn a_message_without_new_fields_is_read_and_written_in_the_previous_format() {
        let bytes = golden(include_str!("../golden/assignment-1.hex"));
        let [_full, expect] = sample::assignments();
        let AssignmentMessage::Delta { generation, mut changed, removed } = expect else {
            unreachable!("the second one is a delta")
        };
        for assignment in &mut changed {
            let template = std::sync::Arc::make_mut(&mut assignment.template);
            template.resources.reservations.generic.clear();
            let process = template.runtime.program_mut();
            process.namespaces.clear();
            (process.pre, process.post) = (None, None);
            process.sidecars.clear();
            (template.health, template.ready, template.drain_delay_ms) = (None, None, 0);
            template.ports.clear();
        }
        let expect = AssignmentMessage::Delta { generation, changed, removed };
        assert_eq!(decode::<AssignmentMessage>(&bytes).as_ref(), Ok(&expect));
        assert_eq!(encode(&expect), bytes);
    }

    #[test]
    fn a_claimed_length_is_checked_before_it_is_allocated() {
        let mut hostile = vec![FORMAT, 253];
        hostile.extend((u64::MAX >> 1).to_le_bytes());
        assert!(matches!(decode::<Vec<u8>>(&hostile), Err(FrameError::Malformed { .. })));
        assert!(matches!(decode::<String>(&hostile), Err(FrameError::Malformed { .. })));
        assert!(matches!(decode::<Vec<String>>(&hostile), Err(FrameError::Malformed { .. })));
    }

    #[test]
    fn each_fault_has_its_own_error() {
        let good = encode(&Sample::Full { id: 1, name: "x".into(), body: vec![] });
        assert_eq!(decode::<Sample>(&[]), Err(FrameError::Empty));
        assert_eq!(decode::<Sample>(&[15, 0]), Err(FrameError::Version { found: 15 }));
        assert!(matches!(decode::<Sample>(&good[..3]), Err(FrameError::Malformed { .. })));
        assert!(matches!(decode::<Sample>(&[FORMAT, 77]), Err(FrameError::Malformed { .. })));
        let long = [&good[..], &[0]].concat();
        assert_eq!(decode::<Sample>(&long), Err(FrameError::Trailing { surplus: 1 }));
        let huge = vec![FORMAT; MAX_FRAME + 1];
        assert_eq!(decode::<Sample>(&huge), Err(FrameError::TooLarge { size: MAX_FRAME + 1 }));
    }

    proptest! {
        #[test]
        fn messages_round_trip(id: u64, name: String, body: Vec<u8>) {
            let sample = Sample::Full { id, name, body };
            prop_assert_eq!(decode::<Sample>(&encode(&sample)), Ok(sample));
        }

        #[test]
        fn hostile_bytes_never_panic(bytes: Vec<u8>) {
            drop(decode::<Sample>(&bytes));
            drop(decode::<Sample>(&[&[FORMAT], &bytes[..]].concat()));
        }
    }
}
