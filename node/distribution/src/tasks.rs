//! Finds the images that this node's tasks use. Each task has a run directory, on the disk or in memory, that
//! records the task's containers and their images.

use std::io;
use std::path::{Path, PathBuf};

use swarm_file::memory::memory_dir;
use swarm_images::{InUse, Tasks};
use swarm_model::tenant::Tenant;
use swarm_runtime::process::containers;

/// The folder for the stores of tenants in a data directory.
pub(crate) const TENANTS: &str = "tenants";

/// The two directories that contain a node's run directories: one on the disk, and one in memory.
#[derive(Debug)]
pub(crate) struct RunDirs {
    dirs: [PathBuf; 2],
    /// Only the containers that run on this store count.
    tenant: Option<Tenant>,
}

impl RunDirs {
    /// The directories of the node in `data_dir`.
    pub(crate) fn of(data_dir: &Path, tenant: Option<Tenant>) -> Self {
        Self { dirs: [data_dir.to_owned(), memory_dir(data_dir)], tenant }
    }
}

impl Tasks for RunDirs {
    fn in_use(&self) -> io::Result<Vec<InUse>> {
        let mut found = Vec::new();
        for dir in &self.dirs {
            found.extend(containers(dir)?.into_iter().map(|container| InUse {
                image: container.image.and_then(|image| image.parse().ok()),
                layers: container.layers,
            }));
        }
        // The data directory itself may have a path like that of a tenant.
        let of_cluster = owner(&self.dirs[0].join("images/layers/0/fs"));
        found.retain(|it| {
            it.layers.first().is_none_or(|layer| owner(layer) == self.tenant.or(of_cluster))
        });
        Ok(found)
    }
}

/// The tenant of a layer at `tenants/NUMBER/images/layers/N/fs`.
fn owner(layer: &Path) -> Option<Tenant> {
    let home = layer
        .ancestors()
        .nth(4)
        .filter(|it| it.parent().is_some_and(|it| it.ends_with(TENANTS)))?;
    home.file_name()?.to_str()?.parse().ok().map(Tenant)
}
