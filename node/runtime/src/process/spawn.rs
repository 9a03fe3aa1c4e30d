//! Forks and executes the program of a task. The program starts in the task's cgroup, in its own session, as the
//! task's user. The program is killed when its supervisor exits.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::Mode;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{
    Pid, Signal, getpid, getppid, ioctl_tiocsctty, set_parent_process_death_signal, setsid, umask,
};
use rustix::thread::{self, ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces};
use swarm_model::runtime::Namespace;

use super::children::reset_signals;
use super::fork::{Forked, SpawnOptions, fork_into_group, join, leave, limit_open_files};
use super::launch_record::LaunchRecord;
use super::report::{StartError, Step};
use super::{container_spawn, copy, file_format, isolate, network, pipe_owner, secrets};

/// Starts the program, and returns once the program has been executed. The calling process must have one thread.
///
/// # Errors
/// The failed step; no child is left in that case.
pub(super) fn spawn(launch: &LaunchRecord, mut options: SpawnOptions) -> Result<Pid, StartError> {
    if let Some(inside) = &launch.inside {
        return container_spawn::spawn(launch, inside, options);
    }
    let fork_failed = |error: io::Error| Step::Fork.failed(&error);
    let (read, write) = pipe_with(PipeFlags::CLOEXEC).map_err(|error| fork_failed(error.into()))?;
    let supervisor = getpid();
    let Forked { child, in_group } = fork_into_group(launch, 0).map_err(fork_failed)?;
    let Some(child) = child else {
        let late = launch.group.unified.as_deref().filter(|_group| !in_group);
        let error = match prepare_child(launch, &options, late, supervisor) {
            Ok(()) => match options.copy.take() {
                Some(transfer) => match copy::let_go(options) {
                    // This child copies files instead of executing a program. `let_go` has closed the error pipe
                    // along with all other descriptors, and the parent interprets the closed pipe as success.
                    Ok(()) => leave(copy::run(&transfer, copy::Place::Host)),
                    Err(error) => Step::Execute.failed(&error.into()),
                },
                None => Step::Execute.failed(&execute(launch, options)),
            },
            Err((step, error)) => step.failed(&error),
        };
        // If the supervisor is gone, the error is irrelevant.
        File::from(write).write_all(&error.to_bytes()).ok();
        leave(127)
    };
    // The parent closes its copies of the pipes here, so that it notices the child's exit.
    drop((options, write));
    let mut message = Vec::new();
    File::from(read).read_to_end(&mut message).map_err(fork_failed)?;
    match StartError::from_bytes(&message) {
        None => Ok(child),
        Some(error) => {
            rustix::process::waitpid(Some(child), rustix::process::WaitOptions::empty()).ok();
            Err(error)
        }
    }
}

/// Runs in the child: becomes the program, or returns the error.
fn execute(launch: &LaunchRecord, options: SpawnOptions) -> io::Error {
    let mut command = Command::new(&launch.program);
    if let Some((name, arguments)) = launch.arguments.split_first() {
        command.arg0(name).args(arguments);
    }
    if let Err(error) = file_format::forbid_shell_fallback(&mut command, launch) {
        return error;
    }
    command
        .env_clear()
        .envs(launch.env.iter().map(|(name, value)| (OsStr::new(name), OsStr::new(value))))
        .stdin(options.stdin.map_or_else(Stdio::null, Stdio::from))
        .stdout(options.stdout)
        .stderr(options.stderr)
        .exec()
}

/// Runs in the child, and performs every step before the program is executed. `late` is the v2 cgroup to join if
/// the child was not created in that group.
fn prepare_child(
    launch: &LaunchRecord,
    options: &SpawnOptions,
    late: Option<&Path>,
    supervisor: Pid,
) -> Result<(), (Step, io::Error)> {
    let at = |step: Step| move |error: rustix::io::Errno| (step, io::Error::from(error));
    reset_signals();
    setsid().map_err(at(Step::Session))?;
    if let Some(terminal) = options.stdin.as_ref().filter(|_input| options.terminal) {
        ioctl_tiocsctty(terminal).map_err(at(Step::Terminal))?;
    }
    for group in launch.group.joined.iter().map(PathBuf::as_path).chain(late) {
        join(&group.join("cgroup.procs")).map_err(|error| (Step::Group, error))?;
    }
    match &options.beside {
        None => {
            isolate::enter(&launch.namespaces).map_err(|error| (Step::Isolate, error))?;
            network::enter(launch).map_err(|error| (Step::Network, error))?;
        }
        Some(program) => {
            isolate::share(&launch.namespaces, program).map_err(at(Step::Namespaces))?;
            secrets::share(launch, program).map_err(at(Step::Namespaces))?;
            network::share(launch, program).map_err(at(Step::Namespaces))?;
        }
    }
    // The supervisor is protected from the out-of-memory killer. The program must not inherit that protection.
    std::fs::write("/proc/self/oom_score_adj", "0").ok();
    umask(Mode::from_raw_mode(0o022));
    limit_open_files();
    match (&launch.hostname, &options.beside) {
        (Some(_same), Some(program)) => share_hostname(program).map_err(at(Step::Namespaces))?,
        (Some(hostname), None) => set_hostname(hostname).map_err(at(Step::Hostname))?,
        (None, _) => {}
    }
    // Only root can reach the task's own directory, so enter it before changing the user. Any other directory must
    // be accessible to the task's user.
    let enter =
        || std::env::set_current_dir(&launch.workdir).map_err(|error| (Step::Workdir, error));
    if launch.own_workdir {
        enter()?;
    }
    if let Some(account) = &launch.account {
        if options.copy.is_none() {
            let streams = options.stdin.iter().chain([&options.stdout, &options.stderr]);
            pipe_owner::set(streams.map(AsFd::as_fd), account.uid);
        }
        let groups: Vec<_> = account.groups.iter().map(|gid| thread::Gid::from_raw(*gid)).collect();
        thread::set_thread_groups(&groups).map_err(at(Step::Account))?;
        thread::set_thread_gid(thread::Gid::from_raw(account.gid)).map_err(at(Step::Account))?;
        thread::set_thread_uid(thread::Uid::from_raw(account.uid)).map_err(at(Step::Account))?;
    }
    if !launch.own_workdir {
        enter()?;
    }
    // Set the parent-death signal after the change of user, because changing the user clears the signal.
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(at(Step::Bond))?;
    // In a private pid namespace, the parent process is not visible, so `getppid` is expected to return `None`.
    // Elsewhere, any parent other than the supervisor means that the supervisor has already exited.
    let bond = (!launch.namespaces.contains(&Namespace::Pid)).then_some(supervisor);
    if getppid() != bond {
        return Err((Step::Bond, io::ErrorKind::BrokenPipe.into()));
    }
    Ok(())
}

/// Joins the UTS namespace of a program that has its own host name.
fn share_hostname(program: &OwnedFd) -> rustix::io::Result<()> {
    let hostname = ThreadNameSpaceType::HOST_NAME_AND_NIS_DOMAIN_NAME;
    match move_into_thread_name_spaces(program.as_fd(), hostname) {
        // If this process may not join a UTS namespace, the program could not have created one either.
        Err(rustix::io::Errno::PERM) => Ok(()),
        joined => joined,
    }
}

/// Gives the task its own host name. Without the necessary privilege, only the variable `HOSTNAME` is set.
pub(super) fn set_hostname(hostname: &str) -> rustix::io::Result<()> {
    match isolate::unshare(UnshareFlags::NEWUTS) {
        Err(rustix::io::Errno::PERM) => Ok(()),
        Err(error) => Err(error),
        Ok(()) => rustix::system::sethostname(hostname.as_bytes()),
    }
}
