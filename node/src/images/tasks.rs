//! Finds the images that this node's tasks use. Each task has a run directory, on the disk or in memory, that
//! records the task's containers and their images.

use std::io;
use std::path::{Path, PathBuf};

use swarm_images::{InUse, Tasks};
use swarm_runtime::process::containers;

use crate::disk::memory_dir;

/// The two directories that contain a node's run directories: one on the disk, and one in memory.
#[derive(Debug)]
pub(super) struct RunDirs([PathBuf; 2]);

impl RunDirs {
    /// The directories of the node in `data_dir`.
    pub(super) fn of(data_dir: &Path) -> Self {
        Self([data_dir.to_owned(), memory_dir(data_dir)])
    }
}

impl Tasks for RunDirs {
    fn in_use(&self) -> io::Result<Vec<InUse>> {
        let mut found = Vec::new();
        for dir in &self.0 {
            found.extend(containers(dir)?.into_iter().map(|container| InUse {
                image: container.image.and_then(|image| image.parse().ok()),
                layers: container.layers,
            }));
        }
        Ok(found)
    }
}
