//! The files of a scheduled backup of the cluster. They are stored like those of a volume.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use rustix::fs::{MemfdFlags, memfd_create};

use crate::backup::{self, envelope};
use crate::recovery::running_node;
use crate::worker::Worker;

/// The same file as that of `swarm backup create --plain`. The repository encrypts it.
pub(crate) const STATE: &str = "cluster.swarmbak";
pub(super) const IMAGES: &str = "images";
/// What the backup lacks, a sentence on each line.
pub(super) const WARNINGS: &str = "warnings.txt";

/// Fills the empty, private directory `dir`. A missing image does not keep the state from being saved.
/// The state has all keys of the cluster, so its file stays empty, and its content is returned in memory.
pub(crate) async fn fill(worker: &Worker, dir: &Path) -> Result<File, String> {
    // The state of a deposed leader must not become the newest backup.
    crate::propose::read_barrier(worker).await.map_err(|it| it.to_string())?;
    let archive = running_node::backup(worker, false).await.map_err(|it| it.to_string())?;
    let verify = move || Ok((backup::read(&archive)?.machine, envelope::seal(archive, None)?));
    let (machine, file) =
        worker.work.run(verify).await.map_err(|it: backup::BackupError| it.to_string())?;
    let (dir, mut warnings) = (dir.to_owned(), Vec::new());
    if let Some(images) = &worker.images {
        warnings = Box::pin(images.stage(machine.view(), &dir.join(IMAGES))).await;
    }
    let write = move || {
        fs::create_dir_all(dir.join(IMAGES))?;
        fs::write(dir.join(WARNINGS), warnings.join("\n"))?;
        fs::write(dir.join(STATE), "")?;
        let mut state = File::from(memfd_create("state", MemfdFlags::CLOEXEC)?);
        state.write_all(&file).map(|()| state)
    };
    worker.work.run(write).await.map_err(|why| format!("cannot prepare the backup: {why}"))
}

/// Empties the state that an interrupted backup of an older program has left in `dir`. Blocks on the disk.
pub(crate) fn erase_state(dir: &Path) -> io::Result<()> {
    match File::options().write(true).truncate(true).open(dir.join(STATE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _emptied => Ok(()),
    }
}

/// What the backup in `dir` lacks. Blocks on the disk.
pub(crate) fn warnings(dir: &Path) -> Vec<String> {
    fs::read_to_string(dir.join(WARNINGS)).unwrap_or_default().lines().map(str::to_owned).collect()
}
