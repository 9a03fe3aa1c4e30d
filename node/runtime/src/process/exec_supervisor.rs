//! The keeper: a small process that starts one additional program in a running task and forwards the program's
//! input and output. The keeper kills the program when the task ends, the daemon exits or the user disconnects.
//!
//! The keeper is similar to a task's supervisor, but its session does not outlive the daemon: when the daemon is
//! gone, the keeper's standard input closes. The keeper first reads which program to start. After that, `relay`
//! forwards the data. In a container, `orphans` then stays with the program's background processes.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::ExitCode;

use bytes::BytesMut;
use rustix::io::ioctl_fionbio;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, PidfdFlags, getpid, pidfd_open};

use super::exec::ExecRecord;
use super::fork::SpawnOptions;
use super::launch_record::LaunchRecord;
use super::processes::end_part;
use super::relay::{Lines, Relay};
use super::report::{StartError, Step};
use super::{isolate, spawn, supervised_task, terminal};
use crate::chunk::{Chunk, Ended, Size};
use crate::container;

/// The first argument that makes this binary run as a keeper.
pub(super) const ARGUMENT: &str = "task-exec";
/// The keeper's process name.
const NAME: &std::ffi::CStr = c"task-exec";
/// Bytes per read of the request.
const PART: usize = 16 << 10;

/// Runs as the keeper of one program. Standard input and output carry [`Chunk`]s from and to the daemon.
pub(super) fn run() -> ExitCode {
    let Ok((record, incoming)) = asked() else { return ExitCode::from(2) };
    supervised_task::detach(NAME);
    supervised_task::protect();
    match start(&record, incoming) {
        Ok(relay) => relay.run(record.launch.inside.is_some() && record.copy.is_none()),
        Err(error) => {
            let failure = error.into_failure(&record.launch);
            let ended = Ended { code: failure.exec_code(), message: failure.to_line() };
            let mut last = BytesMut::new();
            Chunk::Ended(ended).put(&mut last);
            // If the daemon is gone, the result does not matter.
            io::stdout().lock().write_all(&last).ok();
        }
    }
    ExitCode::SUCCESS
}

/// Reads the daemon's request from standard input. Also returns the bytes that were read beyond the request.
fn asked() -> io::Result<(ExecRecord, BytesMut)> {
    let mut stdin = File::from(rustix::stdio::stdin().try_clone_to_owned()?);
    let mut incoming = BytesMut::new();
    let mut part = vec![0; PART];
    loop {
        match Chunk::take(&mut incoming) {
            Ok(Some(Chunk::Start(record))) => {
                return Ok((serde_json::from_slice(&record)?, incoming));
            }
            Ok(None) => {}
            Ok(Some(_)) | Err(_) => return Err(io::ErrorKind::InvalidData.into()),
        }
        match stdin.read(&mut part)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => incoming.extend_from_slice(&part[..count]),
        }
    }
}

fn start(record: &ExecRecord, incoming: BytesMut) -> Result<Relay, StartError> {
    let at = |step: Step| move |error: io::Error| step.failed(&error);
    supervised_task::shelter(&record.launch).map_err(at(Step::Refuge))?;
    // Check before the fork that the task is still running, because a program that starts after the task has ended
    // is killed at once.
    let task = record.task.open().ok_or_else(|| Step::Group.failed(&gone()))?;
    let (lines, options) = wire(record, &task).map_err(at(Step::Terminal))?;
    isolate::share_pids(&record.launch.namespaces, &task)
        .map_err(|error| Step::Namespaces.failed(&error.into()))?;
    let name = format!("exec-{}", getpid().as_raw_pid());
    let part = record.launch.group.part(&name).map_err(at(Step::Group))?;
    let launch = LaunchRecord { group: part.group.clone(), ..record.launch.clone() };
    let started = spawn::spawn(&launch, options).and_then(|child| {
        let ended = watch(&lines, child).map_err(|error| Step::Fork.failed(&error))?;
        Ok((child, ended))
    });
    match started {
        Ok(program) => Ok(Relay::new(lines, task, program, part, incoming)),
        Err(error) => {
            end_part(&part);
            Err(error)
        }
    }
}

fn gone() -> io::Error {
    rustix::io::Errno::SRCH.into()
}

/// Creates the pipes to the program. Returns the keeper's ends and the program's ends.
fn wire(record: &ExecRecord, task: &OwnedFd) -> io::Result<(Lines, SpawnOptions)> {
    let beside = Some(task.try_clone()?);
    if let Some(size) = record.terminal {
        let terminal = open_terminal(record, size)?;
        let again = || terminal.master.try_clone();
        let lines = Lines {
            input: if record.input { Some(again()?) } else { None },
            output: Some(again()?),
            errors: None,
            terminal: Some(again()?),
        };
        let slave = || terminal.slave.try_clone();
        let (stdin, stdout, stderr) = (Some(slave()?), slave()?, slave()?);
        let (copy, first) = (None, false);
        let options = SpawnOptions { stdin, stdout, stderr, terminal: true, copy, beside, first };
        return Ok((lines, options));
    }
    let pipe = || pipe_with(PipeFlags::CLOEXEC);
    let (stdin, input) =
        if record.input { pipe().map(|(a, b)| (Some(a), Some(b)))? } else { (None, None) };
    let ((output, stdout), (errors, stderr)) = (pipe()?, pipe()?);
    let lines = Lines { input, output: Some(output), errors: Some(errors), terminal: None };
    let (copy, first) = (record.copy.clone(), false);
    Ok((lines, SpawnOptions { stdin, stdout, stderr, terminal: false, copy, beside, first }))
}

/// Creates the program's terminal. A program in a container gets a terminal of that container. If the container
/// has no usable `/dev/pts`, the terminal is one of the host, which has no name in the container.
fn open_terminal(record: &ExecRecord, size: Size) -> io::Result<terminal::Terminal> {
    let account = record.launch.account.as_ref();
    if record.launch.inside.is_some()
        && let Ok(root) = record.task.root()
        && let Ok(master) = container::open_master(root)
        && let Ok(own) = terminal::complete(master, size, account)
    {
        return Ok(own);
    }
    terminal::open(size, account)
}

/// Makes all pipes non-blocking. Returns a descriptor that reports the child's exit.
fn watch(lines: &Lines, child: Pid) -> io::Result<OwnedFd> {
    let (control, report) = (rustix::stdio::stdin(), rustix::stdio::stdout());
    let own = [&lines.input, &lines.output, &lines.errors];
    for line in own.into_iter().flatten().map(|line| line.as_fd()).chain([control, report]) {
        ioctl_fionbio(line, true)?;
    }
    Ok(pidfd_open(child, PidfdFlags::empty())?)
}
