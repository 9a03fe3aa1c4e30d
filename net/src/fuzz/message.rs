//! A generic fuzz target for the types of messages that are sent as a single frame.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::frame;

/// Decodes a frame, and checks that the encoding of the value stays the same after another round trip. Returns
/// whether the frame was valid.
pub fn message<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok(value) = frame::decode::<T>(bytes) else { return false };
    let written = frame::encode(&value);
    let again: T = frame::decode(&written).expect("was just written");
    assert_eq!(frame::encode(&again), written, "the encoding changed in a round trip");
    true
}
