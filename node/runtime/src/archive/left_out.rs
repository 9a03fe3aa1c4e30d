//! Files that were skipped while packing, without an error.

use std::path::Path;

use super::error::plain;

/// Maximum number of sockets that are named; the others are only counted.
const NAMED_MAX: usize = 100;

/// The skipped sockets. Copies of them would be useless.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeftOut {
    named: Vec<String>,
    more: u64,
}

impl LeftOut {
    pub(super) fn add(&mut self, socket: &Path) {
        if self.named.len() < NAMED_MAX {
            self.named.push(plain(socket));
        } else {
            self.more += 1;
        }
    }

    /// Whether nothing was skipped.
    pub fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    /// Sentences for people.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        let named = self.named.iter().map(|name| format!("{name} is a socket and was left out"));
        let more = (self.more > 0).then(|| format!("{} more sockets were left out", self.more));
        named.chain(more)
    }
}
