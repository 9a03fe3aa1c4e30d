//! The directories of standalone containers, and the daemon's side of attaching to their programs.
//!
//! In the data directory, `containers/<service>/` contains a container's writable layer and the running task's
//! socket, `console`. Its subdirectory `waiting/` has a socket for each client that waits for the next start. Only
//! root has access.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::os::unix::net;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use swarm_file::FileLock;
use swarm_model::id::{ServiceId, TaskId};
use tokio::net::{UnixListener, UnixStream};

use crate::chunk::{ChunkReader, ChunkWriter};
use crate::{Container, ExecSession, Failure, Source, container};

/// The file that records which task was paused in order to commit its container to an image. The file is next to
/// the containers' directories.
const COMMITTING: &str = "committing";
/// The directory of all containers in a data directory.
const CONTAINERS: &str = "containers";
/// The socket on which the supervisor listens.
pub(super) const CONSOLE: &str = "console";
/// The directory with the sockets on which the daemon listens.
pub(super) const WAITING: &str = "waiting";

/// Sets the paths in `spec` for a standalone container: its own directory, and the directories of the volumes that
/// it mounts from other containers. `tasks` is the directory that has a subdirectory for each task.
pub(super) fn place(tasks: &Path, spec: &mut Container) -> Result<(), Failure> {
    let Some(kept) = &mut spec.kept else { return Ok(()) };
    if spec.memory.is_some() {
        let why = "its files are on the disk of this node, which is full or read-only";
        return Err(Failure::Container { why: why.to_owned() });
    }
    kept.dir = tasks.with_file_name(CONTAINERS).join(kept.service.to_string());
    for borrowed in &kept.borrowed {
        let owner = kept.dir.with_file_name(borrowed.owner.to_string());
        let path = container::volume_path(&owner, borrowed.position);
        // Create the volume if it is missing, because its owner may never have started.
        let made = KeptDir::open(&owner).and_then(|_dir| make_volume(&path));
        made.map_err(|source| Failure::at("make volume", &path, source))?;
        if let Some(mount) = spec.mounts.iter_mut().find(|it| it.target == borrowed.target) {
            mount.source = Source::Volume { path, subpath: None, read_only: borrowed.read_only };
        }
    }
    // A container in a shared pid namespace needs no init process, because the namespace's first process already
    // reaps orphans.
    spec.init &= kept.sharing.pid.is_none();
    Ok(())
}

/// Creates the directory of a volume, unless it exists. Its mode does not depend on the daemon's umask.
fn make_volume(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o755).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made.and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o755))),
    }
}

/// The open directory of one container.
#[derive(Debug)]
pub(super) struct KeptDir(pub(super) File);

impl KeptDir {
    /// Opens the directory, and creates it if it is missing.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path.join(WAITING))?;
        File::open(path).map(Self)
    }

    /// A path to `name` in this directory that is short enough for a socket address.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()).into()
    }
}

/// The files of all standalone containers of a node. All methods block on the disk.
#[derive(Debug, Clone)]
pub struct KeptFiles(PathBuf);

impl KeptFiles {
    /// The files of the node in `data_dir`.
    pub fn of(data_dir: &Path) -> Self {
        Self(data_dir.join(CONTAINERS))
    }

    /// The directory of one container.
    pub fn dir(&self, service: ServiceId) -> PathBuf {
        self.0.join(service.to_string())
    }

    /// The containers that have files.
    pub fn list(&self) -> Vec<ServiceId> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// Records the task that is about to be paused for a commit to an image; `None` clears the record. No pause
    /// survives a reboot, so the record is not synced.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn set_committing(&self, task: Option<TaskId>) -> io::Result<()> {
        let path = self.0.join(COMMITTING);
        match task {
            Some(task) => fs::write(path, task.to_string()),
            None => fs::remove_file(path),
        }
    }

    /// The task that is paused for a commit to an image.
    pub fn committing(&self) -> Option<TaskId> {
        fs::read_to_string(self.0.join(COMMITTING)).ok()?.parse().ok()
    }

    /// Deletes the files of a container.
    ///
    /// # Errors
    /// When a task or a [`WritableLayer`] still uses the files, or the disk fails. The call can be repeated.
    pub fn remove(&self, service: ServiceId) -> io::Result<()> {
        let path = self.0.join(service.to_string());
        let dir = FileLock::from(File::open(&path)?);
        dir.try_lock()?;
        let layer = File::open(path.join(container::UPPER)).ok().map(FileLock::from);
        layer.iter().try_for_each(|layer| layer.try_lock())?;
        container::remove(&path)
    }

    /// Opens the writable layer of a container for reading; `None` if the container has never started. The files
    /// are not deleted while the layer is open, but they may have been deleted before it was opened.
    ///
    /// # Errors
    /// When the disk fails, or this process is not root.
    pub fn layer(&self, service: ServiceId) -> io::Result<Option<WritableLayer>> {
        let Some(lock) = self.lock_layer(service)? else { return Ok(None) };
        let path = self.0.join(service.to_string()).join(container::UPPER);
        Ok(Some(WritableLayer { mount: container::without_devices(&path)?, _lock: lock }))
    }

    /// Takes a shared lock on the writable layer, if it exists. A running task locks the layer's parent directory
    /// instead.
    fn lock_layer(&self, service: ServiceId) -> io::Result<Option<FileLock>> {
        let layer = match File::open(self.0.join(service.to_string()).join(container::UPPER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        layer.lock_shared()?;
        Ok(Some(layer.into()))
    }

    /// Attaches to the program of a container. If no program is running, attaches to the next program that starts,
    /// so that the client misses none of that program's output.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn attach(&self, service: ServiceId) -> io::Result<Attachment> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let dir = KeptDir::open(&self.0.join(service.to_string()))?;
        let name = format!("{WAITING}/{}", NEXT.fetch_add(1, Relaxed));
        // An earlier daemon may have left a socket with this name.
        fs::remove_file(dir.path(&name)).ok();
        // A supervisor starts listening before it looks for waiting clients. The daemon likewise starts listening
        // before it connects to the supervisor, so one of the two always notices the other.
        let waiting = net::UnixListener::bind(dir.path(&name))?;
        Ok(Attachment { dir, name, waiting })
    }
}

/// The writable layer of a container, in overlayfs form. The container's programs may change the layer at any
/// time.
#[derive(Debug)]
pub struct WritableLayer {
    mount: OwnedFd,
    /// Prevents the deletion of the files.
    _lock: FileLock,
}

impl WritableLayer {
    /// The layer's directory. The path is valid in this process while this value exists.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.mount.as_raw_fd()).into()
    }
}

/// A client that attaches to a program.
#[derive(Debug)]
pub struct Attachment {
    dir: KeptDir,
    name: String,
    waiting: net::UnixListener,
}

impl Attachment {
    /// Waits until the program runs. The session ends with the program; dropping the session does not affect the
    /// program.
    ///
    /// # Errors
    /// When the system has no free file descriptors.
    pub async fn session(self) -> io::Result<ExecSession> {
        self.waiting.set_nonblocking(true)?;
        let running = UnixStream::connect(self.dir.path(CONSOLE)).await;
        // If the program has started in the meantime, its supervisor has connected to `waiting`. Prefer the
        // supervisor's connection, because the connection `running` lacks the program's first output.
        let stream = match (self.waiting.accept(), running) {
            (Ok((called, _unnamed)), _) => {
                called.set_nonblocking(true)?;
                UnixStream::from_std(called)?
            }
            (Err(_not_called), Ok(running)) => running,
            (Err(_not_called), Err(_none)) => {
                UnixListener::from_std(self.waiting.try_clone()?)?.accept().await?.0
            }
        };
        Ok(session_on(stream))
    }
}

/// The session on a connection to a supervisor.
pub(super) fn session_on(stream: UnixStream) -> ExecSession {
    let (output, input) = stream.into_split();
    let output = ChunkReader::new(Box::new(output) as _, &[]);
    ExecSession { input: ChunkWriter::new(Box::new(input)), output }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        // The supervisor may already have removed the socket.
        fs::remove_file(self.dir.path(&self.name)).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_not_deleted_while_their_layer_is_read() {
        let data_dir = tempfile::tempdir().unwrap();
        let (files, service) = (KeptFiles::of(data_dir.path()), ServiceId::from_raw(1));
        assert!(files.lock_layer(service).unwrap().is_none());
        fs::create_dir_all(files.0.join(service.to_string()).join(container::UPPER)).unwrap();
        let _reader = files.lock_layer(service).unwrap().unwrap();
        let _other_reader = files.lock_layer(service).unwrap().unwrap();
        assert_eq!(files.remove(service).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(files.list(), [service]);
    }
}
