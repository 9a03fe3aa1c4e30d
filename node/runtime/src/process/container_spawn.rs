//! Starts a program in a container. This module is the counterpart of `spawn`, which starts programs of the host.
//! A program in a container also gets its own root and isolation.
//!
//! A process that joins a running container must not be visible to the container's programs until the process is
//! fully isolated. The process therefore enters the container, drops its privileges, and only then forks into the
//! pid namespace.
//!
//! The exception is a new container that shares the pid namespace of another container. The new process needs its
//! privileges inside that namespace to mount `/proc`. While the new process has those privileges, the kernel keeps
//! programs without `SYS_PTRACE` from accessing the process.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FlockOperation, Mode};
use rustix::io::Errno;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{
    Pid, Signal, WaitOptions, ioctl_tiocsctty, kill_process, set_parent_process_death_signal,
    setsid, umask, waitpid,
};
use rustix::system::sethostname;
use rustix::thread::{
    LinkNameSpaceType, ThreadNameSpaceType, UnshareFlags, move_into_link_name_space,
    move_into_thread_name_spaces,
};

use super::account::Found;
use super::children::reset_signals;
use super::container_user::{self, give_streams, ids_of, lend_streams};
use super::fork::{Forked, SpawnOptions, fork_into_group, join, leave, limit_open_files};
use super::launch_record::{Inside, LaunchRecord, START_DEADLINE};
use super::processes::{ProcessRef, now};
use super::report::{StartError, Step};
use super::{copy, descriptors, isolate, network, resolve};
use crate::container::{self, InitOutput, Of as _, Part, Site, Who};
use crate::{Failure, Network};

/// The supervisor's time limit for a start is at least this much shorter than the daemon's, so that it can
/// still report why a start failed.
const AHEAD: Duration = Duration::from_secs(2);
/// The marker byte that precedes a program's process id in the *report*, the data that the supervisor reads from a
/// pipe during a start. When a program joins a running container, the supervisor's child forks the program as its
/// own sibling, and then sends this byte and the id.
const SIBLING: u8 = u8::MAX;

/// Starts the program, and returns once the program has been executed. The calling process must have one thread.
///
/// # Errors
/// When a step of the start fails. The error names the step, and no child process is left.
pub(super) fn spawn(
    launch: &LaunchRecord,
    inside: &Inside,
    options: SpawnOptions,
) -> Result<Pid, StartError> {
    let failed = |error: io::Error| Step::Fork.failed(&error);
    let (read, write) = pipe_with(PipeFlags::CLOEXEC).map_err(|error| failed(error.into()))?;
    let Forked { child, in_group } = fork(launch, inside, options.first)?;
    let Some(child) = child else {
        // Close this end in the child. If the child kept a copy, it would not notice that the supervisor is gone.
        drop(read);
        let late = launch.group.unified.as_deref().filter(|_group| !in_group);
        let mut report = Some(write);
        let Err(error) = begin(launch, inside, options, late, &mut report);
        // If the supervisor is gone, the error is irrelevant.
        report.map(|report| File::from(report).write_all(&error.to_bytes()));
        leave(127)
    };
    // Only a process that creates a task's container needs extra time to copy files into new volumes.
    let patience = if options.beside.is_none() { launch.patience() } else { START_DEADLINE };
    drop((options, write));
    hear(read, child, now() + patience.saturating_sub(AHEAD))
}

/// Forks into the task's cgroup. If `first` is set, the child is the first process of a container. It then starts
/// in a new pid namespace, or in the one that the container shares with another container.
fn fork(launch: &LaunchRecord, inside: &Inside, first: bool) -> Result<Forked, StartError> {
    let is_new = first && inside.spec.sharing().pid.is_none();
    let namespaces = if is_new { libc::CLONE_NEWPID.unsigned_abs().into() } else { 0 };
    let peer = inside.peers.pid.filter(|_peer| first);
    if let Some(peer) = peer {
        join_peer(peer, "pid", LinkNameSpaceType::ProcessID)?;
    }
    let forked = fork_into_group(launch, namespaces);
    if peer.is_some() && !matches!(forked, Ok(Forked { child: None, .. })) {
        // Make the supervisor's later children use its own pid namespace again. If this fails, the supervisor
        // cannot start its threads, and ends the program.
        isolate::Init::let_go().ok();
    }
    forked.map_err(|error| Step::Fork.failed(&error))
}

/// Joins one namespace of another container. `name` is the namespace's file in `/proc`.
fn join_peer(peer: ProcessRef, name: &str, kind: LinkNameSpaceType) -> Result<(), StartError> {
    let failed = |error: io::Error| Step::Peers.failed(&error);
    let namespace = peer.namespace(name).map_err(failed)?;
    move_into_link_name_space(namespace.as_fd(), Some(kind)).map_err(|it| failed(it.into()))
}

/// Waits until the program has been executed, or returns the reason why the program could not be executed.
fn hear(read: OwnedFd, child: Pid, until: Instant) -> Result<Pid, StartError> {
    let reap = |child| waitpid(Some(child), WaitOptions::empty()).ok();
    let mut said = Vec::new();
    let mut read = File::from(read);
    loop {
        let left = until.saturating_duration_since(now());
        let left = Timespec {
            tv_sec: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: left.subsec_nanos().into(),
        };
        let mut part = [0; 256];
        let heard = match poll(&mut [PollFd::new(&read, PollFlags::IN)], Some(&left)) {
            Err(Errno::INTR) => continue,
            Ok(0) => Err(Errno::TIMEDOUT.into()),
            Ok(_) => read.read(&mut part),
            Err(error) => Err(error.into()),
        };
        match heard {
            Ok(0) => break,
            Ok(count) => said.extend_from_slice(&part[..count]),
            Err(error) => {
                for one in [Some(child), told(&said).0].into_iter().flatten() {
                    kill_process(one, Signal::KILL).ok();
                    reap(one);
                }
                let errno = error.raw_os_error().unwrap_or(libc::EIO);
                return Err(container::SetupError { part: Part::Time, errno }.into());
            }
        }
    }
    let (sibling, error) = told(&said);
    if sibling.is_some() {
        reap(child);
    }
    let program = sibling.unwrap_or(child);
    match StartError::from_bytes(error) {
        None => Ok(program),
        Some(error) => {
            reap(program);
            Err(error)
        }
    }
}

/// Splits the report into two parts: the program's process id, which the supervisor's child wrote, and the error,
/// which the program's process wrote. Both processes write to one pipe, so either part may come first.
fn told(said: &[u8]) -> (Option<Pid>, &[u8]) {
    let program = |word: &[u8]| {
        let pid = word.strip_prefix(&[SIBLING])?.first_chunk::<4>()?;
        Pid::from_raw(i32::from_le_bytes(*pid))
    };
    let (first, rest) = said.split_at(said.len().min(5));
    if let Some(pid) = program(first) {
        return (Some(pid), rest);
    }
    let (rest, last) = said.split_at(said.len().saturating_sub(5));
    match program(last) {
        Some(pid) => (Some(pid), rest),
        None => (None, said),
    }
}

/// Runs in the child, and performs every step before the program is executed. `late` is the cgroup (v2) that the
/// child must join if it was not created in that cgroup. `report` is the pipe to the supervisor. The pipe closes
/// when the program is executed.
fn begin(
    launch: &LaunchRecord,
    inside: &Inside,
    options: SpawnOptions,
    late: Option<&Path>,
    report: &mut Option<OwnedFd>,
) -> Result<Infallible, StartError> {
    let at = |step: Step| move |error: Errno| step.failed(&error.into());
    let gone = || Step::Bond.failed(&io::ErrorKind::BrokenPipe.into());
    let line = report.as_ref().ok_or_else(gone)?;
    container::hide();
    reset_signals();
    tie(line)?;
    for group in launch.group.joined.iter().map(PathBuf::as_path).chain(late) {
        join(&group.join("cgroup.procs")).map_err(|error| Step::Group.failed(&error))?;
    }
    // The supervisor is protected from the out-of-memory killer. The program must not inherit that protection.
    std::fs::write("/proc/self/oom_score_adj", inside.spec.oom_score_adj.to_string()).ok();
    container::apparmor::enter_at_exec(&inside.spec)?;
    let SpawnOptions { stdin, stdout, stderr, terminal, copy, beside, first } = options;
    let null = || File::open("/dev/null").map(OwnedFd::from);
    let stdin = stdin.map_or_else(null, Ok).map_err(|error| Step::Fork.failed(&error))?;
    let console = terminal.then(|| container::terminal_path(&stdin).ok()).flatten();
    let users = move_in(launch, inside, beside, first, console.as_deref())?;
    lend_streams(&inside.spec.sandbox, [&stdin, &stdout, &stderr]);
    container::enter_users(&inside.spec, users)?;
    // No descriptor of the host may be open when names in the image are looked up.
    descriptors::keep_stdio_and(line, stdin, stdout, stderr).map_err(at(Step::Fork))?;
    let is_own_code = copy.is_some() || launch.kept().is_some_and(|kept| kept.is_idle);
    let Found { account, identity } = container_user::find(inside, is_own_code)?;
    let (arguments, mut env) =
        container::with_variables(&inside.spec.mounts, &launch.arguments, &launch.env)?;
    if !env.iter().any(|(name, _)| name == "HOME") {
        let home = identity.variables().find(|(name, _)| *name == "HOME");
        env.extend(home.map(|(name, value)| (name.to_owned(), value)));
    }
    let (arguments, env) = container::with_values(&inside.spec.mounts, arguments, env)?;
    if copy.is_none() {
        give_streams(account.uid, terminal);
    }
    container::enter(&launch.workdir)?;
    umask(Mode::from_raw_mode(0o022));
    limit_open_files();
    let who = Who { uid: account.uid, gid: account.gid, groups: &account.groups };
    let mut last = container::drop_privileges(&inside.spec, inside.has_device_rules, who)?;
    if !first {
        last = last.load_before_fork(&inside.spec)?;
        if let Some(program) = container::fork_sibling().map_err(|it| Step::Fork.failed(&it))? {
            let mut word = vec![SIBLING];
            word.extend(program.as_raw_pid().to_le_bytes());
            rustix::io::write(line, &word).map_err(at(Step::Fork))?;
            leave(0)
        }
    }
    setsid().map_err(at(Step::Session))?;
    if terminal {
        ioctl_tiocsctty(rustix::stdio::stdin()).map_err(at(Step::Terminal))?;
    }
    // Changing the user and forking both clear the parent-death signal, so set it again.
    tie(line)?;
    if is_own_code {
        container::refuse_set_id(&inside.spec, true)?;
        last.load()?;
        *report = None;
        let place = copy::Place::Container { ids_of };
        leave(copy.map_or_else(|| idle(), |transfer| copy::run(&transfer, place)))
    }
    let mut command = Command::new(program(launch, &arguments, env.get(OsStr::new("PATH")))?);
    command.arg0(&arguments[0]).args(&arguments[1..]).env_clear().envs(env);
    container::refuse_set_id(&inside.spec, false)?;
    last.load()?;
    Err(Step::Execute.failed(&command.exec()))
}

/// Creates or joins all namespaces of the container except its user namespace. Returns the way into that one: all
/// programs that see each other share it, so that root can signal the other users.
fn move_in(
    launch: &LaunchRecord,
    inside: &Inside,
    beside: Option<OwnedFd>,
    first: bool,
    terminal: Option<&Path>,
) -> Result<Option<OwnedFd>, StartError> {
    let sandbox = inside.peers.ipc.filter(|_peer| inside.spec.pod.is_some());
    let peer = inside.peers.pid.or(sandbox).filter(|_peer| inside.spec.sandbox.first_id.is_some());
    let of_peer = peer.map(|it| it.namespace("user")).transpose().of(Part::UserNamespace)?;
    let new = match &beside {
        None => settle(launch, inside, None, terminal)?,
        // A companion's container is created by its first process. Later processes only enter the container, in
        // the next match arm.
        Some(program) if inside.is_beside && first => settle(launch, inside, Some(program), None)?,
        Some(program) => {
            enter(program, first).map_err(|error| Step::Namespaces.failed(&error.into()))?;
            None
        }
    };
    isolate::unshare(UnshareFlags::NEWCGROUP).of(Part::Namespaces)?;
    if first {
        container::mount_proc(&inside.spec)?;
    }
    Ok(beside.or(of_peer).or(new))
}

/// Sleeps until this process is killed.
fn idle() -> ! {
    loop {
        poll(&mut [], None).ok();
    }
}

/// Makes the kernel kill this process when its supervisor exits. Fails if the supervisor has already exited.
fn tie(report: &OwnedFd) -> Result<(), StartError> {
    let failed = |error: Errno| Step::Bond.failed(&error.into());
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(failed)?;
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // If the supervisor has exited, its end of the pipe is closed. Check the pipe rather than the supervisor's
    // process, because the supervisor is not visible from another pid namespace.
    match poll(&mut [PollFd::new(report, PollFlags::empty())], Some(&at_once)) {
        Ok(0) => Ok(()),
        _ => Err(failed(Errno::PIPE)),
    }
}

/// Runs in the process that keeps a container alive for several programs: creates the container, and drops all
/// privileges.
pub(super) fn set_up(
    launch: &LaunchRecord,
    inside: &Inside,
    terminal: Option<&Path>,
    init_output: Option<&InitOutput>,
) -> Result<(), StartError> {
    container::hide();
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|error| Step::Bond.failed(&error.into()))?;
    let users = settle(launch, inside, None, terminal)?;
    if inside.spec.init {
        container::mount_proc(&inside.spec)?;
        // If the kernel refuses, the container still runs, and gets an error when it opens these paths.
        init_output.map(|it| it.mount(inside.spec.privileged));
    }
    container::enter_users(&inside.spec, users)?;
    Ok(container::drop_all_privileges(&inside.spec)?)
}

/// Creates the container and enters it, but does not mount `/proc` yet. Runs in the first process of the
/// container. If `beside` is set, it refers to a program in another container, and the new container shares that
/// container's network, IPC namespace, `/dev/shm` and host name.
fn settle(
    launch: &LaunchRecord,
    inside: &Inside,
    beside: Option<&OwnedFd>,
    terminal: Option<&Path>,
) -> Result<Option<OwnedFd>, StartError> {
    umask(Mode::empty());
    let of_peer = |peer: ProcessRef| container::shared_memory(&peer.namespace("mnt")?);
    let shared_memory = match beside {
        Some(program) => container::task_memory(program).of(Part::Dev)?,
        None => {
            let found = inside.peers.ipc.map(of_peer).transpose();
            found.map_err(|error| Step::Peers.failed(&error))?
        }
    };
    let (shared, _unchanged) = match beside {
        None => {
            found(launch, inside)?;
            (Vec::new(), None)
        }
        Some(program) if inside.has_own_files => {
            join_beside(program).of(Part::Namespaces)?;
            (Vec::new(), None)
        }
        Some(program) => {
            // Hold the lock until this container has mounted the files. The process that updates a task's configs
            // and secrets replaces only files that are already mounted, so it would otherwise miss this container.
            let lock = inside.run_dir().lock_files(FlockOperation::LockShared);
            let lock = lock.of(Part::Namespaces)?;
            // Take the configs and secrets from the running program's container, because they may have been
            // replaced since the task started.
            let files = container::shared(program, &inside.spec.mounts)?;
            join_beside(program).of(Part::Namespaces)?;
            (files, Some(lock))
        }
    };
    let site = Site {
        dir: &inside.dir,
        mount_points: inside.mount_points.as_deref(),
        groups: &launch.group,
        workdir: &launch.workdir,
        terminal,
        // Device nodes in a tenant's images and volumes never work.
        has_device_rules: inside.has_device_rules && inside.spec.sandbox.tenant.is_none(),
        interface: launch.interface.as_ref(),
        shared_memory: shared_memory.as_ref(),
    };
    Ok(container::build(&inside.spec, &site, shared)?)
}

/// Creates the namespaces of a task's container, and joins the namespaces that the container shares.
fn found(launch: &LaunchRecord, inside: &Inside) -> Result<(), StartError> {
    let sharing = inside.spec.sharing();
    let alone = inside.spec.network == Network::None && inside.peers.network.is_none();
    let mut kinds = UnshareFlags::NEWNS;
    kinds.set(UnshareFlags::NEWIPC, sharing.ipc.is_none());
    kinds.set(UnshareFlags::NEWUTS, !sharing.host_uts);
    kinds.set(UnshareFlags::NEWNET, alone);
    isolate::unshare(kinds).of(Part::Namespaces)?;
    if let Some(peer) = inside.peers.ipc {
        join_peer(peer, "ipc", LinkNameSpaceType::InterProcessCommunication)?;
    }
    if let Some(hostname) = launch.hostname.as_ref().filter(|_name| !sharing.host_uts) {
        let set = sethostname(hostname.as_bytes());
        set.map_err(|error| Step::Hostname.failed(&error.into()))?;
    }
    if alone {
        isolate::set_loopback_up().of(Part::Namespaces)?;
        container::set_network_defaults();
    }
    match inside.peers.network {
        Some(peer) => join_peer(peer, "net", LinkNameSpaceType::Network),
        None => Ok(network::connect(launch).of(Part::Interface)?),
    }
}

/// Joins the namespaces that the containers of a task share. The mount namespace is a copy of the host's, until
/// the container enters its own root.
fn join_beside(program: &OwnedFd) -> Result<(), Errno> {
    let kinds = ThreadNameSpaceType::INTER_PROCESS_COMMUNICATION
        | ThreadNameSpaceType::HOST_NAME_AND_NIS_DOMAIN_NAME
        | ThreadNameSpaceType::NETWORK;
    move_into_thread_name_spaces(program.as_fd(), kinds)?;
    isolate::unshare(UnshareFlags::NEWNS)
}

/// Joins the container of `program`. If `first` is set, this process is the first one in a separate pid namespace.
/// It then needs its own `/proc`, and therefore gets a copy of the mount namespace.
fn enter(program: &OwnedFd, first: bool) -> Result<(), Errno> {
    let mut kinds = ThreadNameSpaceType::MOUNT
        | ThreadNameSpaceType::INTER_PROCESS_COMMUNICATION
        | ThreadNameSpaceType::HOST_NAME_AND_NIS_DOMAIN_NAME
        | ThreadNameSpaceType::NETWORK;
    kinds.set(ThreadNameSpaceType::PROCESS_ID, !first);
    move_into_thread_name_spaces(program.as_fd(), kinds)?;
    if first { isolate::unshare(UnshareFlags::NEWNS) } else { Ok(()) }
}

/// The file to execute.
fn program(
    launch: &LaunchRecord,
    arguments: &[OsString],
    path: Option<&OsString>,
) -> Result<PathBuf, StartError> {
    let name = arguments.first().and_then(|it| it.to_str()).unwrap_or_default();
    let env =
        &Vec::from_iter(path.map(|it| ("PATH".to_owned(), it.to_string_lossy().into_owned())));
    let found = resolve::in_task(name, env, &launch.workdir).map_err(|failure| {
        let errno = match failure {
            Failure::NotFound { .. } => libc::ENOENT,
            _ => libc::EACCES,
        };
        container::SetupError { part: Part::Program, errno }
    })?;
    container::is_inside(&found)?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_that_hangs_is_killed_when_its_time_is_over() {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC).unwrap();
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let error = hear(read, Pid::from_child(&child), now() + Duration::from_millis(20));
        let expect =
            StartError::from(container::SetupError { part: Part::Time, errno: libc::ETIMEDOUT });
        assert_eq!(error, Err(expect));
        assert!(child.try_wait().is_err(), "the child was not killed and reaped");
        drop(write);
    }

    #[test]
    fn a_program_s_error_is_read_before_and_after_its_id() {
        let error =
            StartError::from(container::SetupError { part: Part::Program, errno: libc::ENOENT });
        let error = error.to_bytes();
        let id = [&[SIBLING][..], &77_i32.to_le_bytes()].concat();
        let pid = Pid::from_raw(77);
        assert_eq!(told(&[&id[..], &error].concat()), (pid, &error[..]));
        assert_eq!(told(&[&error[..], &id].concat()), (pid, &error[..]));
        assert_eq!(told(&id), (pid, &[][..]));
        assert_eq!(told(&error), (None, &error[..]));
        assert_eq!(told(&[]), (None, &[][..]));
    }
}
