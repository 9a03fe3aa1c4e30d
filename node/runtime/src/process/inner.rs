//! The state that all operations of the runtime share.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

use rustix::process::{Pid, PidfdFlags, getpid, pidfd_open};
use swarm_model::id::TaskId;
use tokio::sync::Semaphore;

use super::config::ProcessConfig;
use super::processes::{self, ProcessRef};
use super::recent_sockets::RecentSockets;
use super::record::RunDir;
use super::zygote::Zygote;
use crate::cgroup::Cgroups;
use crate::container::Binary;
use crate::{Exit, Failure, Interface, Launch};

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) config: ProcessConfig,
    pub(super) cgroups: OnceLock<Cgroups>,
    pub(super) starts: super::start_limit::StartLimit,
    /// Limits scans of the machine's processes to one at a time.
    pub(super) looks: Semaphore,
    /// The binary that runs as the supervisor of each task, and as the helper processes for `exec` and probes.
    pub(super) binary: OnceLock<Binary>,
    /// Supervisors that are children of this process and must be reaped.
    pub(super) children: Mutex<BTreeMap<TaskId, Pid>>,
    pub(super) zygote: Zygote,
    pub(super) sockets: RecentSockets,
    pub(super) counters: super::counters::Reader,
}

impl Inner {
    pub(super) fn run_dir(&self, task: TaskId) -> RunDir {
        RunDir::new(self.config.root.join(task.to_string()))
    }

    pub(super) fn files_dir(&self, task: TaskId) -> PathBuf {
        self.config.files.join(format!("{task}.configs"))
    }

    pub(super) fn secrets_dir(&self, task: TaskId) -> PathBuf {
        self.config.secrets.join(format!("{task}.secrets"))
    }

    /// The network interface of a task, with its `data_plane` set to this node's data plane.
    pub(super) fn interface(&self, launch: &Launch) -> Option<Interface> {
        let Interface { addresses, data_plane: _ } = launch.interface.clone()?;
        Some(Interface { addresses, data_plane: self.config.data_plane.clone() })
    }

    /// This process, if the containers end with it.
    pub(super) fn owner(&self) -> Option<ProcessRef> {
        self.config.ends_with_daemon.then(getpid).and_then(ProcessRef::of)
    }

    pub(super) fn cgroups(&self) -> &Cgroups {
        self.cgroups.get_or_init(|| Cgroups::probe(&self.config.cgroup))
    }

    pub(super) fn supervisor(&self) -> &Binary {
        self.binary.get_or_init(|| Binary::seal(&self.config.supervisor))
    }

    pub(super) fn keep(&self, task: TaskId, child: Pid) {
        self.children.lock().unwrap_or_else(PoisonError::into_inner).insert(task, child);
    }

    /// A handle for the task's supervisor if it is a child of this process.
    pub(super) fn supervisor_of(&self, task: TaskId) -> Option<OwnedFd> {
        // While this lock is held, the supervisor is not reaped, so its process id stays valid.
        let children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        pidfd_open(*children.get(&task)?, PidfdFlags::empty()).ok()
    }

    /// Reaps the supervisor if it is a child of this process. Call this method when the supervisor is about to
    /// exit, so that the wait is short.
    pub(super) fn reap(&self, task: TaskId) {
        let child = self.children.lock().unwrap_or_else(PoisonError::into_inner).remove(&task);
        if let Some(child) = child {
            processes::reap(child);
        }
    }

    pub(super) fn lost(&self) -> Exit {
        Exit::lost(self.config.clock.now())
    }
}

/// Runs `work` on tokio's blocking thread pool.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => {
            let source = std::io::Error::other(error);
            Err(Failure::io("finish before the daemon stopped".to_owned(), source))
        }
    }
}
