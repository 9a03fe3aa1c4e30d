//! The trace of a run: a line for each event, and a hash of all lines. Two runs with the same seed must have the
//! same hash.

use std::fmt::Write as _;

/// The trace of a run.
#[derive(Debug, Default)]
pub struct Trace {
    lines: Vec<String>,
    hash: Hash,
}

/// A 64-bit FNV-1a hash.
#[derive(Debug, Clone, Copy)]
pub struct Hash(u64);

impl Default for Hash {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hash {
    /// Adds `bytes`.
    pub fn feed(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// The current hash.
    pub fn value(self) -> u64 {
        self.0
    }
}

impl std::fmt::Write for Hash {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.feed(text.as_bytes());
        Ok(())
    }
}

impl Trace {
    /// Records an event that happened `at` milliseconds after the start.
    pub fn note(&mut self, at: u64, what: &str) {
        let line = format!("{at:>7} {what}");
        // Hashing never fails.
        self.hash.write_str(&line).ok();
        self.lines.push(line);
    }

    /// The hash of all lines.
    pub fn hash(&self) -> u64 {
        self.hash.value()
    }

    /// All lines.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }
}
