//! Mounts the daemon's new sockets in running containers after a restart of the daemon. Until then, these
//! containers have the sockets of the earlier daemon.
//!
//! A small single-threaded process enters the mount namespaces of the task and mounts the sockets there. The
//! module `renew` replaces a task's configs and secrets in the same way.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use rustix::process::getpid;
use swarm_model::id::TaskId;

use super::record::RunDir;
use super::watch::State;
use super::{Inner, control, renew};
use crate::container::{self, NewSocket};
use crate::{Failure, Source};

/// The first argument that makes this binary mount sockets. The further arguments are the task's directory and the
/// paths of the sockets.
pub(super) const ARGUMENT: &str = "task-sockets";

/// Replaces the old mounts of `sockets` in all running containers. A failure in one task is only logged. Blocking.
pub(super) fn remount(inner: &Inner, sockets: &[PathBuf]) -> Result<(), Failure> {
    for task in control::known(inner)? {
        if let Err(error) = remount_in(inner, task, sockets) {
            tracing::warn!(task_id = %task, %error, "cannot mount the daemon's new socket: restart the task");
        }
    }
    Ok(())
}

fn remount_in(inner: &Inner, task: TaskId, sockets: &[PathBuf]) -> io::Result<()> {
    let dir = inner.run_dir(task);
    // A task without a launch record is being created or removed.
    let Ok(launch) = dir.launch() else { return Ok(()) };
    let inode = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let sources = launch.containers().flat_map(|it| it.mounts).filter_map(|mount| {
        let Source::Bind { path, subpath, .. } = mount.source else { return None };
        inode(&subpath.map_or_else(|| path.clone(), |part| path.join(part)))
    });
    let sources: Vec<_> = sources.collect();
    let is_mounted = |socket: &&PathBuf| inode(socket).is_some_and(|it| sources.contains(&it));
    let mounted: Vec<_> = sockets.iter().filter(is_mounted).collect();
    if mounted.is_empty() || !matches!(control::settled(&dir), Ok(State::Running { .. })) {
        return Ok(());
    }
    let mounted = mounted.into_iter().map(std::path::absolute).collect::<io::Result<Vec<_>>>()?;
    let helper = Command::new(inner.supervisor().path())
        .arg0("swarm")
        .arg(ARGUMENT)
        .arg(dir.path())
        .args(mounted)
        .env_clear()
        .current_dir("/")
        .output()?;
    match helper.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&helper.stderr))),
    }
}

/// Runs as the process that mounts the sockets.
pub(super) fn run(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(path) = arguments.next() else { return ExitCode::from(2) };
    let dir = RunDir::new(PathBuf::from(path));
    match arguments.try_for_each(|socket| replace(&dir, Path::new(&socket))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            io::stderr().lock().write_all(error.to_string().as_bytes()).ok();
            ExitCode::FAILURE
        }
    }
}

fn replace(dir: &RunDir, socket: &Path) -> io::Result<()> {
    let (launch, supervisor) = (dir.launch()?, dir.start()?.supervisor.pid);
    let (new, host) = (NewSocket::open(socket)?, container::namespace_of(getpid().as_raw_pid()));
    // Programs in a container must not see this process, because its descriptors belong to the host.
    container::hide();
    renew::replace_everywhere(|namespace| new.apply(namespace), supervisor, &launch, host)
}
