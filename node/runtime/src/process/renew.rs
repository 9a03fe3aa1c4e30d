//! Replaces the configs and secrets of a running task.
//!
//! If a task runs without a container, its configs are in an ordinary directory, and the daemon replaces them
//! directly. All other files are on mounts that only the task sees. To replace those files, the daemon starts a
//! renewer: a small single-threaded process that enters the mount namespaces of the task.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};

use rustix::fs::FlockOperation;
use rustix::mount::{MountPropagationFlags, mount_change};
use rustix::process::{geteuid, getpid};
use rustix::thread::UnshareFlags;
use swarm_model::runtime::Signal;

use super::launch_record::LaunchRecord;
use super::processes::descendants;
use super::record::RunDir;
use super::watch::State;
use super::{Inner, container_records, control, files, isolate, volatile};
use crate::container::{self, Replacement};
use crate::{Failure, Launch};

/// The first argument that makes this binary run as a renewer. The second argument is the run directory.
pub(super) const ARGUMENT: &str = "task-renew";
/// Maximum number of searches for the task's mount namespaces. The search is repeated because the task may create
/// new namespaces while its files are being replaced.
const ROUNDS: usize = 20;

/// Gives the configs and secrets in `launch` to the running task, then sends `signal` to its program. Does nothing
/// if the task already has these files. Blocking.
pub(super) fn renew(inner: &Inner, launch: &Launch, signal: Signal) -> Result<(), Failure> {
    let dir = inner.run_dir(launch.task);
    let failed = |source| Failure::at("read launch record in", dir.path(), source);
    let _pinned = volatile::pin();
    let record = dir.launch().map_err(failed)?;
    let runs = match control::settled(&dir)? {
        State::Running { start, .. } => start.known_end().is_none(),
        _ => false,
    };
    if !runs || record.files_version == launch.files_version {
        return Ok(());
    }
    if record.inside.is_none() && !launch.configs.is_empty() {
        let configs = volatile::resolve(&inner.files_dir(launch.task));
        files::replace(&configs, &launch.configs, record.account.as_ref())?;
    }
    if let Some(inside) = &record.inside {
        container_records::check_file_bytes(launch, &inside.spec)?;
    }
    if let Some(contents) = container_records::files(launch)? {
        replace_mounted(inner, &dir, contents)?;
    }
    control::signal(inner, launch.task, signal)?;
    // Ignore errors, such as a full disk. If the new version of the files is not recorded, the daemon sends the
    // signal again after its next start.
    let files_version = launch.files_version.clone();
    dir.write_launch(&LaunchRecord { files_version, ..record }).ok();
    Ok(())
}

fn replace_mounted(inner: &Inner, dir: &RunDir, contents: OwnedFd) -> Result<(), Failure> {
    let failed = |source| Failure::io("replace the files of the task".to_owned(), source);
    let renewer = Command::new(inner.supervisor().path())
        .arg0("swarm")
        .arg(ARGUMENT)
        .arg(dir.path())
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::from(contents))
        .output()
        .map_err(failed)?;
    if renewer.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&renewer.stderr).into_owned();
    Err(failed(io::Error::other(why)))
}

/// Runs as a renewer. Standard input has the contents of the files.
pub(super) fn run(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(path) = arguments.next() else { return ExitCode::from(2) };
    match replace(&RunDir::new(PathBuf::from(path))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            io::stderr().lock().write_all(error.to_string().as_bytes()).ok();
            ExitCode::FAILURE
        }
    }
}

fn replace(dir: &RunDir) -> io::Result<()> {
    let _alone = dir.lock_files(FlockOperation::LockExclusive)?;
    let mut launch = dir.launch()?;
    let supervisor = dir.start()?.supervisor.pid;
    let sent = File::from(rustix::stdio::stdin().try_clone_to_owned()?);
    let host = container::namespace_of(getpid().as_raw_pid());
    if let Some(inside) = &mut launch.inside {
        container::unpack(&mut inside.spec.mounts, sent)?;
        // Programs in a container must not see this process, because its descriptors belong to the host.
        container::hide();
        isolate::unshare(UnshareFlags::NEWNS)?;
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
        // This mounts a file system over the run directory, so the directory's files are not accessible
        // afterwards.
        let new = Replacement::of_container(dir.path(), &inside.spec)?;
        return replace_everywhere(|namespace| new.apply(namespace), supervisor, &launch, host);
    }
    let Some(secrets) = &mut launch.secrets else { return Ok(()) };
    container::unpack(&mut secrets.files, sent)?;
    if geteuid().is_root() && secrets.mount(launch.account.as_ref())? {
        let new = Replacement::of_directory(&secrets.dir)?;
        return replace_everywhere(|namespace| new.apply(namespace), supervisor, &launch, host);
    }
    let files = secrets.contents();
    files::replace(&secrets.dir, &files, launch.account.as_ref()).map_err(io::Error::other)
}

/// Calls `replace` for all mount namespaces of the task except the host's namespace, `host`. A task may have
/// several mount namespaces, because programs with private namespaces have their own copies of the mounts. So do
/// hooks and sidecars with their own images.
pub(super) fn replace_everywhere(
    replace: impl Fn(&OwnedFd) -> io::Result<()>,
    supervisor: i32,
    launch: &LaunchRecord,
    host: Option<(u64, OwnedFd)>,
) -> io::Result<()> {
    // These handles stay open, so that the kernel does not reuse the numbers of the namespaces.
    let mut known = BTreeMap::from_iter(host);
    for _round in 0..ROUNDS {
        let mut processes = descendants(supervisor);
        processes.insert(supervisor);
        processes.extend(launch.group.members().unwrap_or_default());
        let before = known.len();
        for (id, namespace) in processes.into_iter().filter_map(container::namespace_of) {
            if let Entry::Vacant(entry) = known.entry(id) {
                replace(&namespace)?;
                entry.insert(namespace);
            }
        }
        if known.len() == before {
            break;
        }
    }
    Ok(())
}
