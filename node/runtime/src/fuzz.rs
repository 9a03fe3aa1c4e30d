//! The decoders of this crate, for the fuzz driver; see [`swarm_model::fuzz`].

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::fuzz::Target;

use crate::{chunk, logs, process};

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    logs::fuzz::RING,
    chunk::fuzz::STREAM,
    chunk::fuzz::MESSAGE,
    process::fuzz::LAUNCH,
    process::fuzz::START,
    process::fuzz::EXIT,
    process::fuzz::REPORT,
];

/// Encodes a value as JSON.
pub fn json_of<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain data")
}

/// Decodes `bytes` as JSON, and returns whether that worked. Asserts that the value's JSON stays the same when it
/// is decoded and encoded once more.
pub fn json<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok(value) = serde_json::from_slice::<T>(bytes) else { return false };
    let written = json_of(&value);
    let again: T = serde_json::from_slice(&written).expect("was just written");
    assert_eq!(json_of(&again), written, "encoding the value again changes the JSON");
    true
}
