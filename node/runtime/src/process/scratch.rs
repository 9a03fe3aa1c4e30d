//! The scratch data in a run directory: the files that a task keeps when its program is restarted.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::container::{self, OWN_VOLUME, SHARED, UPPER};

/// The working directory of a process. Beside a writable layer, it is the work directory of that layer.
const WORK: &str = "work";
/// The statuses of the containers of a pod.
pub(super) const STATUSES: &str = "statuses";
/// The records of a run. They are removed last and in this order, so that an interrupted removal does not make a
/// task look new, or make a stop by the machine's shutdown look like the program's own end.
const RECORDS: [&str; 3] = ["start", "exit", "shutdown"];

/// Removes everything in the run directory `dir` except its scratch data. Without such data, `dir` itself is
/// removed. Blocking.
pub(super) fn keep_only(dir: &Path) -> io::Result<()> {
    keep_with_records(dir)?;
    RECORDS.iter().try_for_each(|name| swarm_file::remove_if_exists(&dir.join(name)))?;
    fs::remove_dir(dir).ok();
    Ok(())
}

/// Removes everything in `dir` except its scratch data and its records. A large writable layer takes long.
fn keep_with_records(dir: &Path) -> io::Result<()> {
    let entries = entries(dir)?;
    if dir.join(UPPER).exists() {
        container::remove(&dir.join(WORK))?;
    }
    for entry in entries {
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if name == WORK || is_volume(&name) {
            // This fails unless the directory is empty.
            fs::remove_dir(&path).ok();
        } else if entry.file_type()?.is_dir() {
            container::remove(&path)?;
        } else if !RECORDS.contains(&&*name) && name != STATUSES {
            swarm_file::remove_if_exists(&path)?;
        }
    }
    Ok(())
}

/// Links the volumes with data in `former`, a task's earlier run directory, into its run directory `dir`. The data
/// stay where they are. Blocking.
pub(super) fn link_volumes(former: &Path, dir: &Path) -> io::Result<()> {
    for link in entries(dir)? {
        // The volume was removed from `former` when it was empty.
        if link.file_type()?.is_symlink() && !link.path().try_exists()? {
            fs::remove_file(link.path())?;
        }
    }
    for entry in entries(former)? {
        let (name, volume) = (entry.file_name(), entry.path());
        let link = dir.join(&name);
        if is_volume(&name.to_string_lossy())
            && !link.exists()
            && fs::read_dir(&volume)?.next().is_some()
        {
            symlink(volume, link)?;
        }
    }
    Ok(())
}

/// Whether an entry of a run directory is an unnamed volume, or a directory that the task's containers share.
fn is_volume(name: &str) -> bool {
    name.starts_with(OWN_VOLUME) || name.starts_with(SHARED)
}

/// The entries of `dir`; none if it is missing.
fn entries(dir: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries that remain of a run directory with `files`; `None` if the directory is gone.
    fn kept(files: &[&str]) -> Option<Vec<String>> {
        let root = tempfile::tempdir().expect("temp dir");
        let dir = root.path().join("task");
        for file in files {
            let path = dir.join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, "").expect("written");
        }
        keep_only(&dir).expect("removed");
        let entries = fs::read_dir(dir).ok()?.flatten();
        let mut names: Vec<_> = entries.map(|it| it.file_name().display().to_string()).collect();
        names.sort();
        Some(names)
    }

    #[test]
    fn volumes_and_the_working_directory_stay_and_the_writable_layer_goes() {
        assert_eq!(kept(&["launch", "start", "exit", "work/a"]).unwrap(), ["work"]);
        let container = ["exit", "upper/a", "work/b", "volume-0/c", "shared-cache/d", "pre/e"];
        assert_eq!(kept(&container).unwrap(), ["shared-cache", "volume-0"]);
        assert_eq!(kept(&["launch", "upper/a", "work/b"]), None);
    }

    #[test]
    fn an_interrupted_removal_keeps_the_mark_of_a_shutdown() {
        let dir = tempfile::tempdir().expect("temp dir");
        for name in ["launch", "exit", "shutdown"] {
            fs::write(dir.path().join(name), "").expect("written");
        }
        keep_with_records(dir.path()).expect("removed");
        assert!(dir.path().join("shutdown").exists() && !dir.path().join("launch").exists());
        assert_eq!(kept(&["start", "exit", "shutdown"]), None);
    }
}
