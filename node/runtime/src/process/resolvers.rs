//! Passes a change of the host's resolver settings on to running containers.
//!
//! One small single-threaded process enters the mount namespaces of all these containers. Containers in the
//! cluster's networks need no update, because they ask the cluster's DNS server.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use swarm_model::ordering::IntoMap as _;

use super::launch_record::LaunchRecord;
use super::processes::descendants;
use super::record::RunDir;
use super::watch::{self, State};
use super::{Inner, control};
use crate::container::{self, NewResolver};
use crate::{Dns, Failure};

/// The first argument that makes this binary update resolver files. The further arguments are the content of the
/// host's file and the run directories of the tasks.
pub(super) const ARGUMENT: &str = "task-resolvers";

/// Gives the settings in `of_host` to all running containers that follow the host. Blocking.
pub(super) fn update(inner: &Inner, of_host: &str) -> Result<(), Failure> {
    let dirs = control::known(inner)?.into_iter().map(|task| inner.run_dir(task));
    let follows = |dir: &RunDir| dir.launch().is_ok_and(|launch| own_settings(&launch).is_some());
    let dirs: Vec<RunDir> = dirs.filter(follows).collect();
    if dirs.is_empty() {
        return Ok(());
    }
    let failed = |source| Failure::io("update resolv.conf in containers".to_owned(), source);
    let helper = Command::new(inner.supervisor().path())
        .arg0("swarm")
        .args([ARGUMENT, of_host])
        .args(dirs.iter().map(RunDir::path))
        .env_clear()
        .current_dir("/")
        .output()
        .map_err(failed)?;
    if helper.status.success() {
        return Ok(());
    }
    Err(failed(io::Error::other(String::from_utf8_lossy(&helper.stderr).into_owned())))
}

/// The DNS settings that a task's containers add to the host's; `None` if the task does not follow the host. The
/// record of a container that shares another container's network lacks that container's settings.
fn own_settings(launch: &LaunchRecord) -> Option<&Dns> {
    let spec = &launch.inside.as_ref()?.spec;
    let follows = launch.interface.is_none()
        && spec.sharing().network.is_none()
        && launch.containers().all(|other| other.dns == spec.dns);
    follows.then_some(&spec.dns)
}

/// Runs as the process that updates the files. A failure in one task does not affect the other tasks.
pub(super) fn run(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(of_host) = arguments.next() else { return ExitCode::from(2) };
    let new = match NewResolver::new(of_host.to_string_lossy().into_owned()) {
        Ok(new) => new,
        Err(error) => {
            write!(io::stderr().lock(), "{error}").ok();
            return ExitCode::FAILURE;
        }
    };
    // Programs in a container must not see this process, because its descriptors belong to the host.
    container::hide();
    let mut result = ExitCode::SUCCESS;
    for dir in arguments.map(|path| RunDir::new(PathBuf::from(path))) {
        if let Err(error) = update_in(&dir, &new) {
            write!(io::stderr().lock(), "{}: {error}; ", dir.path().display()).ok();
            result = ExitCode::FAILURE;
        }
    }
    result
}

fn update_in(dir: &RunDir, new: &NewResolver) -> io::Result<()> {
    // The task may have ended or been removed in the meantime.
    let (Ok(State::Running { start, .. }), Ok(launch)) = (watch::look(dir), dir.launch()) else {
        return Ok(());
    };
    let Some(dns) = own_settings(&launch) else { return Ok(()) };
    // Only a task with several programs can have several containers. Finding them needs a scan of all processes.
    let processes = if launch.is_staged() {
        descendants(start.supervisor.pid)
    } else {
        BTreeSet::from([start.program.pid])
    };
    let namespaces = processes.into_iter().filter_map(container::namespace_of).into_map();
    namespaces.values().try_for_each(|namespace| new.apply(namespace, dns))
}
