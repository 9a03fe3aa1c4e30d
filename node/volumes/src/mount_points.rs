//! The place of the volumes that are file systems of their own.

use std::path::{Path, PathBuf};

use swarm_file::memory::memory_dir;

/// The directory with the mount points of the node in `data_dir`.
pub fn directory(data_dir: &Path) -> PathBuf {
    Path::new("/run/swarm-volumes").join(memory_dir(data_dir).file_name().unwrap_or_default())
}
