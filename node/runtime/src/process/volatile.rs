//! Keeps the spec of a task off the disk of an encrypted node.
//!
//! The launch record, and the configs of a node without root, are then in a private directory in memory. Their
//! usual paths are links. Supervisors and other helpers therefore need no key, whatever their version. A reboot
//! loses these files together with the task's processes. All functions block.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Once, PoisonError, RwLock, RwLockReadGuard};

use rustix::fs::{CWD, RenameFlags, renameat_with, statfs};
use swarm_file::remove_if_exists;
use swarm_file::vault::keys_of;
use swarm_model::id::TaskId;

use super::config::ProcessConfig;
use super::secrets::TMPFS_MAGIC;
use super::{files, search_permission};

/// Held exclusively while the files of a task are moved.
static MOVING: RwLock<()> = RwLock::new(());

/// Keeps the files of all tasks in their places, for a caller that changes them.
pub(super) fn pin() -> RwLockReadGuard<'static, ()> {
    MOVING.read().unwrap_or_else(PoisonError::into_inner)
}

/// The real place of a file that may be in memory.
pub(super) fn resolve(path: &Path) -> PathBuf {
    fs::read_link(path).unwrap_or_else(|_no_link| path.to_owned())
}

/// Whether `dir` is on a tmpfs.
pub fn is_memory(dir: &Path) -> bool {
    statfs(dir).is_ok_and(|it| it.f_type == TMPFS_MAGIC)
}

/// The paths of one task.
pub(super) struct Volatile<'a> {
    config: &'a ProcessConfig,
    /// The name of the directory in memory.
    name: String,
    launch: PathBuf,
    /// The configs, if they are in the data directory.
    configs: Option<PathBuf>,
}

impl<'a> Volatile<'a> {
    pub(super) fn of(config: &'a ProcessConfig, task: TaskId) -> Self {
        Self {
            config,
            name: format!("{task}.private"),
            launch: config.root.join(task.to_string()).join("launch"),
            configs: (config.files == config.root)
                .then(|| config.files.join(format!("{task}.configs"))),
        }
    }

    /// Creates the directory in memory.
    fn create(&self) -> io::Result<PathBuf> {
        search_permission::make(&self.config.secrets)?;
        if !is_memory(&self.config.secrets) {
            static TOLD: Once = Once::new();
            let files = "the tokens of pods and the configs of processes";
            TOLD.call_once(|| tracing::warn!(files, "/run is no tmpfs, and is not encrypted"));
        }
        let parent = [self.config.secrets.as_path(), Path::new("/dev/shm")]
            .into_iter()
            .find(|it| is_memory(it));
        let missing = || io::Error::other("an encrypted node needs a tmpfs: mount one at /run");
        let memory = parent.ok_or_else(missing)?.join(&self.name);
        // Other users can create names in `/dev/shm`.
        let is_own =
            |it: fs::Metadata| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw();
        match DirBuilder::new().mode(0o700).create(&memory) {
            Err(_exists) if fs::symlink_metadata(&memory).is_ok_and(is_own) => Ok(memory),
            created => created.map(|()| memory),
        }
    }

    /// Creates the links in a new run directory, if the node is encrypted.
    pub(super) fn link(&self, has_configs: bool) -> io::Result<()> {
        self.remove()?;
        if keys_of(&self.config.root).current.is_none() {
            return Ok(());
        }
        let memory = self.create()?;
        if let Some(configs) = self.configs.as_ref().filter(|_| has_configs) {
            files::clear(configs)?;
            symlink(memory.join("configs"), configs)?;
        }
        remove_if_exists(&self.launch)?;
        symlink(memory.join("launch"), &self.launch)
    }

    /// Removes the files in memory and the links.
    pub(super) fn remove(&self) -> io::Result<()> {
        for link in self.configs.iter().chain([&self.launch]) {
            let Ok(target) = fs::read_link(link) else { continue };
            // An earlier daemon may have used another parent directory.
            let memory = target.parent().filter(|it| it.ends_with(&self.name));
            memory.map_or(Ok(()), files::remove)?;
            remove_if_exists(link)?;
        }
        Ok(())
    }

    /// Moves the files of an existing task. The task finds them at every moment.
    pub(super) fn move_to_memory(&self) -> io::Result<()> {
        let _alone = MOVING.write().unwrap_or_else(PoisonError::into_inner);
        let draft = self.launch.with_file_name("launch.new");
        discard(&draft)?;
        let configs = self.configs.iter().map(|it| (it, "configs"));
        for (path, name) in configs.chain([(&self.launch, "launch")]) {
            if fs::symlink_metadata(path).is_ok_and(|it| !it.is_symlink()) {
                let target = self.create()?.join(name);
                discard(&target)?;
                copy(path, &target)?;
                symlink(&target, &draft)?;
                match path.is_dir() {
                    true => renameat_with(CWD, &draft, CWD, path, RenameFlags::EXCHANGE)?,
                    false => fs::rename(&draft, path)?,
                }
                discard(&draft)?;
            }
        }
        self.configs.iter().try_for_each(|it| discard(&it.with_extension("configs.new")))
    }
}

/// Removes a file, a link or a directory, if it exists.
fn discard(path: &Path) -> io::Result<()> {
    match remove_if_exists(path) {
        Err(error) if error.kind() == ErrorKind::IsADirectory => files::remove(path),
        removed => removed,
    }
}

/// Copies a file, or a directory with its files.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut left = vec![(from.to_owned(), to.to_owned())];
    while let Some((from, to)) = left.pop() {
        let found = fs::symlink_metadata(&from)?;
        if found.is_dir() {
            DirBuilder::new().mode(0o700).create(&to)?;
            for entry in fs::read_dir(&from)? {
                let name = entry?.file_name();
                left.push((from.join(&name), to.join(&name)));
            }
        } else if found.is_file() && found.mode() & 0o400 != 0 {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::clock::Clock;
    use swarm_model::units::Timestamp;

    use super::*;
    use crate::logs::LogStore;

    #[derive(Debug)]
    struct Stopped;

    impl Clock for Stopped {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(0)
        }
    }

    #[test]
    fn the_configs_of_a_node_without_root_move_and_keep_their_paths() {
        let (home, task) =
            (tempfile::tempdir().unwrap(), TaskId::from_raw(std::process::id().into()));
        let logs = LogStore::at(home.path().join("logs"));
        let mut config = ProcessConfig::new(home.path(), logs, Arc::new(Stopped));
        (config.files, config.secrets) = (config.root.clone(), home.path().join("memory"));
        let files = Volatile::of(&config, task);
        let paths = [files.launch.clone(), files.configs.as_ref().unwrap().join("etc/app")];
        for path in &paths {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "content").unwrap();
        }
        for path in &paths {
            files.move_to_memory().unwrap();
            assert_eq!(fs::read_to_string(path).unwrap(), "content");
            assert_eq!(statfs(path).unwrap().f_type, TMPFS_MAGIC);
        }
        let memory = files.create().unwrap();
        files.remove().unwrap();
        fs::remove_dir(config.root.join(task.to_string())).unwrap();
        fs::remove_dir(&config.root).unwrap();
        assert!(!memory.exists());
    }
}
