//! The images of this node's tasks. The list is read from the directories that the runtime keeps for its tasks
//! (run directories), so it is available even while no daemon runs.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};

use crate::Digest;

/// The tasks of this node. Their images are never removed.
pub trait Tasks: Debug + Send + Sync {
    /// The images of all tasks that have a run directory. Blocks on the disk.
    ///
    /// # Errors
    /// When the record of a task cannot be read. The error names the record. No images are removed in that case.
    fn in_use(&self) -> io::Result<Vec<InUse>>;
}

/// The image of one task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InUse {
    /// The image's digest. Records from older versions lack the digest.
    pub image: Option<Digest>,
    /// Its layers, as listed in [`Unpacked::layers`](crate::Unpacked::layers).
    pub layers: Vec<PathBuf>,
}

impl InUse {
    /// The numbers of the image's layers. A layer's number is the `N` in its path `layers/N/fs`.
    pub(crate) fn numbers(&self) -> BTreeSet<u64> {
        let number =
            |path: &PathBuf| path.parent().and_then(Path::file_name)?.to_str()?.parse().ok();
        self.layers.iter().filter_map(number).collect()
    }
}
