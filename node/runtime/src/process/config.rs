//! Settings of the process runtime: its directories, and the binary that runs as supervisor.

use std::path::PathBuf;
use std::sync::Arc;

use swarm_model::clock::Clock;

use crate::logs::LogStore;

/// The subdirectory for run directories in a node's data directory. A run directory holds the files of one task.
pub const TASKS: &str = "tasks";

/// The directory of the data plane in a data directory.
pub const DATA_PLANE: &str = "network";

/// Settings of a [`ProcessRuntime`](super::ProcessRuntime).
#[derive(Debug, Clone)]
pub struct ProcessConfig {
    /// Parent directory of the run directories.
    pub root: PathBuf,
    /// Parent directory of the run directories of another runtime, from which tasks move to this one. A container
    /// keeps using the unnamed volumes and shared directories that it has there.
    pub former_root: Option<PathBuf>,
    /// The store for the tasks' output.
    pub logs: LogStore,
    /// The binary whose `main` calls [`run_if_asked`](super::run_if_asked).
    pub supervisor: PathBuf,
    /// Name of the cgroup that contains all tasks of this machine.
    pub cgroup: String,
    /// Parent directory of the tasks' config files. If the daemon runs as root, this directory is in memory and
    /// accessible to all users.
    pub files: PathBuf,
    /// Parent directory of the tasks' secrets: in memory, and accessible to every user that a task runs as.
    pub secrets: PathBuf,
    /// A directory with the mount points that every container needs. It is the lowest layer of each container's
    /// file system, and is on the same file system as the run directories.
    pub mount_points: PathBuf,
    /// The directory of the data plane for the networks of containers.
    pub data_plane: PathBuf,
    /// Whether containers are killed when this process exits. Only for containers with a single program.
    pub ends_with_daemon: bool,
    /// The clock that gives the end time of a task whose supervisor has not recorded an exit. For all other tasks,
    /// the supervisor records the end time.
    pub clock: Arc<dyn Clock>,
}

impl ProcessConfig {
    /// Defaults for a data directory. Run directories are in its subdirectory `tasks`. Supervisors run the same
    /// binary as this process, even after an upgrade has replaced the file. Configs are below `/run/swarm` if the
    /// daemon runs as root, and in `tasks` otherwise.
    pub fn new(data_dir: &std::path::Path, logs: LogStore, clock: Arc<dyn Clock>) -> Self {
        let root = data_dir.join(TASKS);
        let files = if rustix::process::geteuid().is_root() {
            PathBuf::from("/run/swarm")
        } else {
            root.clone()
        };
        Self {
            root,
            former_root: None,
            logs,
            supervisor: PathBuf::from("/proc/self/exe"),
            cgroup: "swarm".to_owned(),
            files,
            secrets: memory(),
            mount_points: data_dir.join("mount-points"),
            data_plane: data_dir.join(DATA_PLANE),
            ends_with_daemon: false,
            clock,
        }
    }
}

/// A directory in memory for the current user.
fn memory() -> PathBuf {
    let user = rustix::process::geteuid();
    let own = PathBuf::from(format!("/run/user/{}", user.as_raw()));
    match own.exists() {
        _any if user.is_root() => PathBuf::from("/run/swarm"),
        true => own.join("swarm"),
        // Without a login session, the user has no runtime directory. All users can create files in `/dev/shm`, so
        // another user could take a predictable name first. The tasks' directories in `/dev/shm` therefore have
        // random names.
        false => PathBuf::from("/dev/shm"),
    }
}
