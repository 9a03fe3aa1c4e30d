//! Copies the output of a staged task to its log. A *staged* task has several programs: init containers, hooks or
//! sidecars in addition to its own program. The task's programs write to pipes. A fork of the supervisor, the
//! *writer*, reads the pipes.
//!
//! Other supervisors copy output in a thread. The supervisor of a staged task cannot have threads, because it may
//! fork at any time. The supervisor also keeps the read ends of the pipes open. If the writer is killed, the
//! programs therefore wait for the next writer instead of failing with a broken pipe.

use std::fs::File;
use std::io::{self, Write as _};
use std::mem::take;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{
    Pid, PidfdFlags, Signal, getpid, getppid, pidfd_open, pidfd_send_signal,
    set_parent_process_death_signal,
};

use crate::container::InitOutput;
use crate::logs::{LogStream, LogWriter};
use crate::process::children::Children;
use crate::process::console::Console;
use crate::process::fork::{fork, leave};
use crate::process::launch_record::LaunchRecord;
use crate::process::processes::now;
use crate::process::pump::pump;
use crate::process::source::Source;
use crate::process::supervised_task::{DRAIN, TERMINAL_SIZE};
use crate::process::terminal::{self, Terminal};

/// The writer's process name. It differs from the daemon's, so that `killall swarm` does not kill the writer.
const NAME: &std::ffi::CStr = c"task-output";
/// If the writer exits within this time of its start, its replacement is delayed by `PAUSE`. Such an early exit
/// indicates a problem that constant forking would make worse.
const SOON: Duration = Duration::from_secs(1);
const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };
/// The line that is written to the log after the writer was killed.
const REPLACED: &str = "the process that writes this log was killed: lines may be missing here";

/// The two output descriptors of a program.
#[derive(Debug)]
pub(super) struct Ends {
    pub(super) stdout: File,
    pub(super) stderr: File,
    /// The program's standard input, if attached clients write to it through a pipe.
    pub(super) stdin: Option<OwnedFd>,
    /// The supervisor's own descriptors for `stdout` and `stderr`. For the task's own program, those that keep the
    /// pipes of its init process open.
    inlets: Vec<Inlet>,
}

/// A descriptor with which the supervisor writes to a pipe without waiting for space.
///
/// A program can fill the pipe at any time, and can change the flags of the descriptors that it inherits. The
/// pipe is therefore opened a second time, and no program gets this descriptor.
#[derive(Debug)]
struct Inlet(File);

/// The supervisor's ends of the pipes.
#[derive(Debug)]
pub(super) struct Output {
    /// The descriptors for the task's own program, followed by those for the sidecars and the init containers, in
    /// order.
    to: Vec<Ends>,
    /// For messages of the supervisor.
    notes: Option<Inlet>,
    from: Vec<(Source, File)>,
    writer: Writer,
}

/// The writing process.
#[derive(Debug)]
struct Writer {
    pid: Pid,
    process: OwnedFd,
    since: Instant,
}

impl Output {
    /// Starts the process that writes to `log`. `sidecars` are the names of the task's sidecars and init
    /// containers. `on_terminal` says whether the task's main program writes to a terminal instead of pipes.
    pub(super) fn open<'a>(
        launch: &LaunchRecord,
        log: LogWriter,
        on_terminal: bool,
        init_output: Option<&InitOutput>,
        sidecars: impl Iterator<Item = &'a str>,
    ) -> io::Result<Self> {
        let mut from = Vec::new();
        let mut pipe = |source: Source| {
            let (reading, writing) = pipe_with(PipeFlags::CLOEXEC)?;
            from.push((source, File::from(reading)));
            io::Result::Ok(File::from(writing))
        };
        let (out, err) = (LogStream::Stdout, LogStream::Stderr);
        let mut to = vec![Ends::new(pipe(Source::own(out))?, pipe(Source::own(err))?)];
        let terminal = if on_terminal { Some(terminal::open(TERMINAL_SIZE, None)?) } else { None };
        for name in sidecars {
            let mark = format!("[{name}] ");
            let stdout = pipe(Source::beside(out, &mark))?;
            let stderr = pipe(Source::beside(err, &mark))?;
            let inlets = vec![Inlet::open(&stdout)?, Inlet::open(&stderr)?];
            to.push(Ends { inlets, ..Ends::new(stdout, stderr) });
        }
        let mut notes = Some(Inlet::open(&pipe(Source::beside(err, "[swarm] "))?)?);
        let (console, stdin) = Console::open(launch, terminal.as_ref().map(|it| &it.master))?;
        to[0].stdin = stdin;
        if let Some(Terminal { master, slave }) = terminal {
            from.push((Source::own(out), File::from(master)));
            to[0] = Ends::new(slave.try_clone()?.into(), slave.into());
        }
        if let Some(init_output) = init_output {
            for (descriptor, stream) in [("1", out), ("2", if on_terminal { out } else { err })] {
                let (reading, writing) = init_output.ends(descriptor)?;
                from.push((Source::own(stream), reading));
                to[0].inlets.push(Inlet(writing));
            }
        }
        let writer = Writer::start(&mut to, &mut notes, &mut from, console, || Ok(log))?;
        Ok(Self { to, notes, from, writer })
    }

    /// Whether the writer has exited.
    pub(super) fn is_stuck(&self) -> bool {
        self.writer.has_ended()
    }

    /// Starts a new writer process, which calls `open` to reopen the log.
    pub(super) fn go_on(&mut self, open: impl FnOnce() -> io::Result<LogWriter>) {
        if now().saturating_duration_since(self.writer.since) < SOON {
            poll(&mut [], Some(&PAUSE)).ok();
        }
        let Self { to, notes, from, writer } = self;
        // If no process can be created, the next attempt is made when another child exits.
        if let Ok(next) = Writer::start(to, notes, from, None, open) {
            *writer = next;
            self.note(REPLACED);
        }
    }

    /// The descriptors for the task's program and its hooks.
    pub(super) fn own(&self) -> &Ends {
        &self.to[0]
    }

    /// The descriptors for a sidecar or init container, by its position. The init containers follow the sidecars.
    pub(super) fn beside(&self, place: usize) -> Option<&Ends> {
        self.to.get(place + 1)
    }

    /// Writes a line of the supervisor to the log.
    pub(super) fn note(&self, text: &str) {
        if let Some(notes) = &self.notes {
            notes.put(&format!("{text}\n"));
        }
    }

    /// The process id of the writer.
    pub(super) fn writer(&self) -> Pid {
        self.writer.pid
    }

    /// Waits until everything is written. A process outside of the task may have a pipe open, so the wait is
    /// limited.
    pub(super) fn close(self, children: &Children) {
        let Self { to, notes, from, writer } = self;
        drop((to, notes, from));
        if children.end_of(writer.pid, Some(now() + DRAIN)).is_none() {
            // Use the writer's handle: if the writer was already reaped, its pid may belong to another process.
            pidfd_send_signal(&writer.process, Signal::KILL).ok();
        }
    }
}

impl Writer {
    fn start(
        to: &mut Vec<Ends>,
        notes: &mut Option<Inlet>,
        from: &mut Vec<(Source, File)>,
        console: Option<Console>,
        open: impl FnOnce() -> io::Result<LogWriter>,
    ) -> io::Result<Self> {
        let supervisor = getpid();
        if let Some(pid) = fork()? {
            let process = pidfd_open(pid, PidfdFlags::empty())?;
            return Ok(Self { pid, process, since: now() });
        }
        // If this process kept the writing ends open, it would never notice the end of the output.
        drop((take(to), take(notes)));
        rustix::thread::set_name(NAME).ok();
        // This process has inherited the supervisor's lock on the task's run directory, so it must not outlive its
        // supervisor.
        set_parent_process_death_signal(Some(Signal::KILL)).ok();
        let null = File::options().write(true).open("/dev/null");
        null.and_then(|null| Ok(rustix::stdio::dup2_stdout(&null)?)).ok();
        if getppid() == Some(supervisor)
            && let Ok(log) = open()
        {
            pump(take(from), log, console);
        }
        leave(0)
    }

    fn has_ended(&self) -> bool {
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        poll(&mut [PollFd::new(&self.process, PollFlags::IN)], Some(&at_once)) == Ok(1)
    }
}

impl Ends {
    fn new(stdout: File, stderr: File) -> Self {
        Self { stdout, stderr, stdin: None, inlets: Vec::new() }
    }

    /// Duplicates the descriptors for one more program.
    pub(super) fn again(&self) -> io::Result<(OwnedFd, OwnedFd)> {
        Ok((self.stdout.try_clone()?.into(), self.stderr.try_clone()?.into()))
    }

    /// Completes the unfinished lines of a sidecar or init container, so that its next run starts on a new line.
    pub(super) fn end_lines(&self) {
        for inlet in &self.inlets {
            inlet.put("\n");
        }
    }
}

impl Inlet {
    /// Call this function before a program gets the pipe, because the program can change the pipe's mode.
    fn open(pipe: &File) -> io::Result<Self> {
        let path = format!("/proc/self/fd/{}", pipe.as_raw_fd());
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(Self(File::from(rustix::fs::open(path, flags, Mode::empty())?)))
    }

    /// Writes a short text. The text is dropped if the pipe is full.
    fn put(&self, text: &str) {
        (&self.0).write_all(text.as_bytes()).ok();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use rustix::fs::fcntl_getfl;
    use rustix::io::ioctl_fionbio;

    use super::*;

    #[test]
    fn a_program_that_fills_its_pipe_does_not_block_the_supervisor() {
        let (reading, writing) = pipe_with(PipeFlags::CLOEXEC).unwrap();
        let (mut reading, mut program) = (File::from(reading), File::from(writing));
        let inlet = Inlet::open(&program).unwrap();
        let waits = |file: &File| !fcntl_getfl(file).unwrap().contains(OFlags::NONBLOCK);
        assert!(waits(&program), "the program's writes must still wait for space");
        inlet.put("kept\n");
        ioctl_fionbio(&program, true).unwrap();
        while program.write_all(b"x").is_ok() {}
        ioctl_fionbio(&program, false).unwrap();
        assert!(!waits(&inlet.0), "the program has changed the supervisor's descriptor");
        inlet.put("dropped\n");
        drop((inlet, program));
        let mut text = String::new();
        reading.read_to_string(&mut text).unwrap();
        assert_eq!(text.trim_end_matches('x'), "kept\n");
    }
}
