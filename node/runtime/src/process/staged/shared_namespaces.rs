//! The private namespaces and the host name that the programs of a staged task share. A task is *staged* if it has
//! other programs besides its own, such as hooks, sidecars or an init process. A dedicated process keeps the
//! namespaces alive, and each program joins them.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, PidfdFlags, geteuid, pidfd_open};
use rustix::thread::UnshareFlags;
use swarm_model::runtime::Namespace;

use crate::container::InitOutput;
use crate::process::container_spawn;
use crate::process::fork::leave;
use crate::process::isolate::{self, Init};
use crate::process::launch_record::LaunchRecord;
use crate::process::network;
use crate::process::report::{StartError, Step};
use crate::process::spawn::set_hostname;

/// The process that keeps the namespaces alive. When this process exits, all processes in a private pid namespace
/// are killed.
#[derive(Debug)]
pub(super) struct SharedNamespaces {
    keeper: Init,
    door: OwnedFd,
}

impl SharedNamespaces {
    /// Creates the private namespaces of `launch`; `None` if the task shares all namespaces with the machine. If
    /// the task is a host program with a private pid namespace, later forks of this process start in that
    /// namespace. `terminal` is the terminal of a container's program.
    pub(super) fn make(
        launch: &LaunchRecord,
        terminal: Option<&Path>,
        init_output: Option<&InitOutput>,
    ) -> Result<Option<Self>, StartError> {
        // Without root the host name cannot be set.
        let named = launch.hostname.is_some() && geteuid().is_root();
        let is_joined = launch.inside.is_some() || launch.interface.is_some();
        if launch.namespaces.is_empty() && !named && !is_joined {
            return Ok(None);
        }
        let failed = |error: io::Error| Step::Isolate.failed(&error);
        let has_init = launch.inside.as_ref().is_some_and(|inside| inside.spec.init);
        if launch.namespaces.contains(&Namespace::Pid) || has_init {
            isolate::unshare(UnshareFlags::NEWPID).map_err(|error| failed(error.into()))?;
        }
        let (read, write) = pipe_with(PipeFlags::CLOEXEC).map_err(|error| failed(error.into()))?;
        let keeper = Init::fork(|| {
            if let Err(error) = set_up(launch, terminal, init_output) {
                File::from(write).write_all(&error.to_bytes()).ok();
                leave(127);
            }
        })
        .map_err(failed)?;
        if has_init {
            // Later forks start outside of the new pid namespace. Each program of the container joins it later,
            // after dropping its privileges.
            Init::let_go().map_err(failed)?;
        }
        let mut message = Vec::new();
        File::from(read).read_to_end(&mut message).map_err(failed)?;
        if let Some(error) = StartError::from_bytes(&message) {
            return Err(error);
        }
        let door = pidfd_open(keeper.pid(), PidfdFlags::empty());
        Ok(Some(Self { door: door.map_err(|error| failed(error.into()))?, keeper }))
    }

    /// The handle with which a program joins the namespaces.
    pub(super) fn door(&self) -> io::Result<OwnedFd> {
        self.door.try_clone()
    }

    /// Makes later forks of this process start in the private pid namespace again, after `Init::let_go`.
    pub(super) fn share_pids(&self) {
        // The error is ignored: the call fails only if the process that keeps the namespaces has exited,
        // and in that case the task ends anyway.
        isolate::share_pids(&[Namespace::Pid].into(), &self.door).ok();
    }

    /// The process that keeps the namespaces.
    pub(super) fn keeper(&self) -> Pid {
        self.keeper.pid()
    }
}

/// Runs in the process that keeps the namespaces.
fn set_up(
    launch: &LaunchRecord,
    terminal: Option<&Path>,
    init_output: Option<&InitOutput>,
) -> Result<(), StartError> {
    if let Some(inside) = &launch.inside {
        return container_spawn::set_up(launch, inside, terminal, init_output);
    }
    isolate::enter(&launch.namespaces).map_err(|error| Step::Isolate.failed(&error))?;
    network::enter(launch).map_err(|error| Step::Network.failed(&error))?;
    match &launch.hostname {
        Some(name) => set_hostname(name).map_err(|error| Step::Hostname.failed(&error.into())),
        None => Ok(()),
    }
}
