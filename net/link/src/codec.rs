//! The binary form of messages: a version byte, then bincode.
//!
//! A later version may only append: fields to a message, or variants to an enum. It raises the version byte to
//! announce its fields. Readers therefore accept every version, and ignore what follows the fields that they know.

use std::io;

use bincode::config::standard;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;
/// Bounds the memory that a false length inside a message can reserve.
const BYTES_MAX: usize = 32 << 20;

/// The bytes of a message.
pub fn encode<T: Serialize + ?Sized>(message: &T) -> Vec<u8> {
    bincode::serde::encode_to_vec((VERSION, message), standard()).expect("all lengths are known")
}

/// Reads the result of [`encode`].
///
/// # Errors
/// When the bytes are no such message.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let [1..=u8::MAX, body @ ..] = bytes else { return Err(invalid("a message has no version")) };
    match bincode::serde::decode_from_slice(body, standard().with_limit::<BYTES_MAX>()) {
        Ok((message, _length)) => Ok(message),
        Err(error) => {
            Err(invalid(&format!("a message is damaged, or from a newer version: {error}")))
        }
    }
}

pub(crate) fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
