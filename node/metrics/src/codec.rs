//! The binary form of history files and of messages: a version byte, then bincode.

use bincode::config::standard;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;
/// Limits what a wrong length can make the decoder allocate.
const BYTES_MAX: usize = 16 << 20;

/// Encodes a value.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec((VERSION, value), standard()).expect("all lengths are known")
}

/// Decodes a value; `None` if the bytes are malformed or have another version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let bytes = bytes.strip_prefix(&[VERSION])?;
    Some(bincode::serde::decode_from_slice(bytes, standard().with_limit::<BYTES_MAX>()).ok()?.0)
}
