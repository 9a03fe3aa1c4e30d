//! The records of the log, and the log's size settings.

use bytes::Bytes;

use crate::store::Position;

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The record's index. Indexes are consecutive.
    pub index: u64,
    /// The Raft term; it never decreases along the log.
    pub term: u64,
    /// At most 4 MiB; opaque.
    pub payload: Bytes,
}

impl Record {
    /// The record's index and term.
    pub fn position(&self) -> Position {
        Position { index: self.index, term: self.term }
    }
}

/// The log's size settings. The `swarm` binary uses the defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Length at which a new segment begins.
    pub segment_bytes: u64,
    /// A segment file grows in steps of this many bytes. The new space is filled with zeros before records are
    /// written to it.
    pub zero_step: u64,
    /// Memory for the newest records.
    pub cache_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_bytes: 4 << 20, zero_step: 256 << 10, cache_bytes: 2 << 20 }
    }
}

pub(super) fn to_u64(size: usize) -> u64 {
    u64::try_from(size).expect("usize fits u64")
}
