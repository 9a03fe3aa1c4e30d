//! The files in which tasks find their current endpoints. The daemon never reads these files.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use swarm_model::id::TaskId;
use swarm_network::endpoint_holder::SOCKET;

use super::endpoints::Endpoints;

/// The directory of the endpoint files, inside the data directory.
const DIR: &str = "endpoints";

/// The file of `task`.
pub(super) fn path(data_dir: &Path, task: TaskId) -> PathBuf {
    data_dir.join(DIR).join(task.to_string())
}

/// Creates the directory of the files, which also has the socket of the endpoint holder. Blocking.
pub(super) fn directory(data_dir: &Path) -> io::Result<PathBuf> {
    let dir = data_dir.join(DIR);
    DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    Ok(dir)
}

/// Writes a file for each task whose endpoints in `now` differ from those in `before`. Removes every file that
/// does not belong to a task in `now`. Readers see either the old or the new content. Blocking.
pub(super) fn write(
    data_dir: &Path,
    before: &BTreeMap<TaskId, Endpoints>,
    now: &BTreeMap<TaskId, Endpoints>,
) -> io::Result<()> {
    let dir = directory(data_dir)?;
    for entry in fs::read_dir(&dir)? {
        let entry = entry?;
        let task = entry.file_name().to_str().and_then(|name| name.parse::<TaskId>().ok());
        if task.is_none_or(|task| !now.contains_key(&task)) && entry.file_name() != SOCKET {
            fs::remove_file(entry.path())?;
        }
    }
    for (task, endpoints) in now.iter().filter(|(task, it)| before.get(*task) != Some(*it)) {
        let new = dir.join("new");
        fs::write(&new, endpoints.lines())?;
        fs::rename(&new, path(data_dir, *task))?;
    }
    Ok(())
}
