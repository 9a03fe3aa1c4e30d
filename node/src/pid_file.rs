//! The file by which commands find the process of a node's daemon.

use std::fs;
use std::path::{Path, PathBuf};

use crate::config;

/// The file with the daemon's process id in the data directory.
pub const PID_FILE: &str = "swarm.pid";

/// The file with this process's id. The file is removed when this value is dropped.
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    pub(crate) fn write(dir: &Path) -> Self {
        let path = dir.join(PID_FILE);
        if let Err(error) = config::write_private(&path, std::process::id().to_string().as_bytes())
        {
            tracing::warn!(path = %path.display(), %error, "cannot write the pid file");
        }
        Self(path)
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The next daemon may already have written its own id to the file, so check the content before removing
        // the file.
        let own =
            fs::read_to_string(&self.0).is_ok_and(|pid| pid == std::process::id().to_string());
        if own && let Err(error) = fs::remove_file(&self.0) {
            tracing::debug!(%error, "cannot remove the pid file");
        }
    }
}
