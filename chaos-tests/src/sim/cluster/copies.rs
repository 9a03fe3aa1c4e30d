//! Copies of data directories. A copy can be restored later, and a set of copies can run as a separate cluster.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use swarm_net::sim::Network;
use swarm_state::store::disk::MemDisk;
use tokio::time::sleep;

use super::{Cluster, Kill, home};
use crate::sim::chance::Chance;
use crate::sim::converge::{settled, wait_until};
use crate::sim::workload::{Settled, write_config};
use crate::sim::world::World;

/// Time for the copies to form a cluster.
const UP_WITHIN: Duration = Duration::from_secs(30);
/// Pause before the disks of the separate cluster are copied, so that everything is synced.
const REST: Duration = Duration::from_secs(2);

/// A copy of a data directory.
#[derive(Debug)]
pub struct Copy {
    files: BTreeMap<OsString, Vec<u8>>,
    disk: MemDisk,
}

impl Cluster {
    /// Copies the current data directory of a machine.
    ///
    /// # Errors
    /// When the machine does not exist, or its files cannot be read.
    pub fn copy(&self, number: u32) -> anyhow::Result<Copy> {
        let machine = self.machine(number)?;
        let mut files = BTreeMap::new();
        for path in files_of(&machine.dir)? {
            let name = path.file_name().context("a file has no name")?;
            files.insert(name.to_owned(), std::fs::read(&path)?);
        }
        Ok(Copy { files, disk: machine.disk.copy(self.seed) })
    }

    /// Copies all data directories at the same moment.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn copy_all(&self) -> anyhow::Result<BTreeMap<u32, Copy>> {
        self.numbers().into_iter().map(|number| Ok((number, self.copy(number)?))).collect()
    }

    /// Replaces the data directory of a stopped machine by a copy.
    ///
    /// # Errors
    /// When the machine does not exist, or its files cannot be written.
    pub fn restore(&mut self, number: u32, copy: Copy) -> anyhow::Result<()> {
        self.world.note(&format!("n{number}: its data directory is replaced by a copy"));
        let machine = self.machines.get_mut(&number).context("the machine does not exist")?;
        for path in files_of(&machine.dir)? {
            std::fs::remove_file(path)?;
        }
        for (name, bytes) in copy.files {
            std::fs::write(machine.dir.join(name), bytes)?;
        }
        machine.disk = copy.disk;
        self.world.replaced(number);
        Ok(())
    }

    /// Runs copies of all machines as a separate cluster, while the original cluster keeps running. The separate
    /// cluster commits `writes` configs, so its history diverges from the original history. Returns the disks of
    /// the copies.
    ///
    /// # Errors
    /// When the copies do not form a cluster.
    pub async fn run_apart(
        &self,
        copies: BTreeMap<u32, Copy>,
        writes: u32,
    ) -> anyhow::Result<BTreeMap<u32, Copy>> {
        let seed = !self.seed;
        let mut apart = Self {
            world: World::new(Arc::new(self.world.clock.another())),
            network: Network::new(seed),
            seed,
            machines: BTreeMap::new(),
            max_learners: self.max_learners,
            home: home()?,
        };
        for (number, copy) in copies {
            let dir = apart.home.path().join(number.to_string());
            std::fs::create_dir(&dir)?;
            apart.insert(number, self.machine(number)?.id, dir);
            apart.restore(number, copy)?;
        }
        for number in apart.numbers() {
            apart.boot(number).await?;
        }
        wait_until(&apart, "a cluster of copies", UP_WITHIN, || settled(&apart)).await?;
        let mut chance = Chance::new(seed, "apart");
        for number in 0..writes {
            let name = format!("apart-{number}");
            let written = write_config(&apart.world, &mut chance, &name).await;
            ensure!(matches!(written, Settled::Applied(..)), "{name}: {written:?}");
        }
        sleep(REST).await;
        let all: Vec<_> = apart.numbers().into_iter().map(|it| (it, Kill::Process)).collect();
        apart.kill_together(&all).await?;
        let copies = apart.copy_all();
        apart.stop().await;
        self.world.count("fault: copies ran as a separate cluster");
        copies
    }
}

/// The regular files in a directory.
fn files_of(dir: &Path) -> anyhow::Result<Vec<std::path::PathBuf>> {
    let all = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let all: Vec<_> = all.collect::<anyhow::Result<_>>()?;
    Ok(all.into_iter().filter(|path| path.is_file()).collect())
}
