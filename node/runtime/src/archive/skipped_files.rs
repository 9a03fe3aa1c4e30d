//! Files that were skipped while packing or unpacking, without an error.

use std::path::Path;

use swarm_file::shown::plain;

/// Maximum number of files that are listed by name. Further files are only counted.
const NAMED_MAX: usize = 100;

/// The skipped files: sockets, whose copies would be useless, and links that could point outside the directory.
/// Also the files that changed while they were read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SkippedFiles {
    named: Vec<String>,
    more: u64,
}

impl SkippedFiles {
    pub(super) fn add_socket(&mut self, socket: &Path) {
        self.add(format!("{} is a socket and was left out", plain(socket)));
    }

    pub(super) fn add(&mut self, sentence: String) {
        if self.named.len() < NAMED_MAX {
            self.named.push(sentence);
        } else {
            self.more += 1;
        }
    }

    /// Whether nothing was skipped.
    pub fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    /// Describes the skipped files in sentences for the user.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        let more =
            (self.more > 0).then(|| format!("{} more files were left out or changed", self.more));
        self.named.iter().cloned().chain(more)
    }
}
