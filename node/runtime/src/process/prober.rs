//! The prober: a small process that runs one probe's command as a part of a task, with a time limit, and then
//! kills everything that the command left running.
//!
//! The prober is a child of the daemon. Its standard input is a pipe from the daemon, so the prober notices when
//! the daemon exits, and exits too. The prober has one thread and no async runtime. The daemon interprets the
//! probe's result.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, PidfdFlags, WaitOptions, WaitStatus, getpid, pidfd_open, waitpid};
use swarm_model::probe::PROBE_TEXT_MAX;

use super::fork::SpawnOptions;
use super::launch_record::LaunchRecord;
use super::processes::{end_part, now};
use super::record::RunDir;
use super::report::{StartError, Step};
use super::{isolate, resolve, spawn, supervised_task};
use crate::Exit;
use crate::container::Part;
use crate::probe::{Answer, OUTPUT_MAX, late};

/// The first argument that makes this binary run as a prober. It is followed by the run directory, the time limit
/// in milliseconds, and the command.
pub(super) const ARGUMENT: &str = "task-probe";
/// The prober's process name. It differs from the daemon's, so that `killall swarm` does not kill the prober.
const NAME: &std::ffi::CStr = c"task-probe";

/// Runs one probe and writes its [`Answer`] to standard output.
pub(super) fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(question) = Question::parse(arguments) else { return ExitCode::from(2) };
    supervised_task::detach(NAME);
    supervised_task::protect();
    let answer = question.ask().unwrap_or_else(|answer| answer);
    let mut line = serde_json::to_vec(&answer).unwrap_or_default();
    line.push(b'\n');
    // If the daemon is gone, the answer does not matter.
    match io::stdout().lock().write_all(&line) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_nobody_listens) => ExitCode::FAILURE,
    }
}

/// The probe to run.
struct Question {
    dir: RunDir,
    within: Duration,
    words: Vec<String>,
}

/// How waiting for the command ended.
enum End {
    /// The command exited by itself.
    Own(Option<WaitStatus>),
    /// The time limit has passed.
    Late,
    /// The daemon is gone, or cancelled the probe.
    Unwanted,
    /// The task's program has ended. Without a cgroup, nothing else would stop the command.
    Orphaned,
}

impl Question {
    fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        let dir = RunDir::new(PathBuf::from(arguments.next()?));
        let within = Duration::from_millis(arguments.next()?.to_str()?.parse().ok()?);
        let words = arguments.map(OsString::into_string).collect::<Result<Vec<_>, _>>().ok()?;
        (!words.is_empty()).then_some(Self { dir, within, words })
    }

    fn ask(self) -> Result<Answer, Answer> {
        let unknown = |what: &str, error: &io::Error| Answer::Unknown(format!("{what}: {error}"));
        let launch =
            self.dir.launch().map_err(|error| unknown("cannot read the task's record", &error))?;
        let gone = || io::Error::from(io::ErrorKind::NotFound);
        let started = self.dir.start().and_then(|start| start.program.open().ok_or_else(gone));
        let task = started.map_err(|error| unknown("cannot find the task's program", &error))?;
        let name = self.words.first().map_or("", String::as_str);
        let program = match &launch.inside {
            // The program is looked up in the image later, when the command starts.
            Some(_) => PathBuf::from(name),
            None => resolve::in_task(name, &launch.env, &launch.workdir)
                .map_err(|failure| Answer::Failed(failure.to_line()))?,
        };
        let part = launch
            .group
            .part(&format!("probe-{}", getpid().as_raw_pid()))
            .map_err(|error| unknown("cannot create a cgroup", &error))?;
        let group = part.group.clone();
        let arguments = self.words;
        let record = LaunchRecord { program, arguments, group, ..launch };
        let answer = attend(&record, task, self.within);
        end_part(&part);
        answer
    }
}

/// Starts the command in the namespaces of the task's program, and waits for the command to exit.
fn attend(record: &LaunchRecord, task: OwnedFd, within: Duration) -> Result<Answer, Answer> {
    let began = now();
    let broken = |error: io::Error| Answer::Unknown(format!("cannot wait for the probe: {error}"));
    let (output, end) = pipe_with(PipeFlags::CLOEXEC).map_err(|error| broken(error.into()))?;
    rustix::io::ioctl_fionbio(&output, true).map_err(|error| broken(error.into()))?;
    let other = end.try_clone().map_err(broken)?;
    isolate::share_pids(&record.namespaces, &task).map_err(|error| broken(error.into()))?;
    let beside = Some(task.try_clone().map_err(broken)?);
    let (stdin, terminal, copy, first) = (None, false, None, false);
    let options = SpawnOptions { stdin, stdout: end, stderr: other, terminal, copy, beside, first };
    let child = spawn::spawn(record, options).map_err(|error| not_started(error, record))?;
    let mut said = Said { output: File::from(output), text: Vec::new(), is_over: false };
    match wait_for(child, &task, &mut said, began + within).map_err(broken)? {
        End::Own(status) => Ok(verdict(status, &said.text)),
        End::Late => Ok(with_output(late(within), &said.text)),
        End::Unwanted => Err(Answer::Unknown("the probe was cancelled".to_owned())),
        End::Orphaned => Err(Answer::Unknown("its program has ended".to_owned())),
    }
}

/// The answer if the command was not started.
fn not_started(error: StartError, record: &LaunchRecord) -> Answer {
    let (step, part) = (error.step, error.part);
    let why = error.into_failure(record).to_line();
    match step {
        Step::Account | Step::Workdir | Step::Execute => Answer::Failed(why),
        Step::Container if matches!(part, Some(Part::Program)) => Answer::Failed(why),
        Step::Launch
        | Step::Refuge
        | Step::Log
        | Step::Fork
        | Step::Session
        | Step::Group
        | Step::Isolate
        | Step::Hostname
        | Step::Bond
        | Step::Record
        | Step::Kept
        | Step::Peers
        | Step::Terminal
        | Step::Namespaces
        | Step::Container
        | Step::Secrets
        | Step::Network => Answer::Unknown(why),
    }
}

fn wait_for(child: Pid, task: &OwnedFd, said: &mut Said, deadline: Instant) -> io::Result<End> {
    let process = pidfd_open(child, PidfdFlags::empty())?;
    let stdin = io::stdin();
    loop {
        let left = deadline.saturating_duration_since(now());
        if left.is_zero() {
            return Ok(End::Late);
        }
        let timeout = Timespec {
            tv_sec: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: i64::from(left.subsec_nanos()),
        };
        let mut watched = vec![
            PollFd::new(&process, PollFlags::IN),
            PollFd::from_borrowed_fd(stdin.as_fd(), PollFlags::empty()),
            PollFd::new(task, PollFlags::IN),
        ];
        if !said.is_over {
            watched.push(PollFd::from_borrowed_fd(said.output.as_fd(), PollFlags::IN));
        }
        match poll(&mut watched, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let [ended, unwanted, orphaned] =
            [0, 1, 2].map(|at: usize| !watched[at].revents().is_empty());
        said.listen();
        if ended {
            return Ok(End::Own(waitpid(Some(child), WaitOptions::empty())?.map(|(_, it)| it)));
        }
        if unwanted {
            return Ok(End::Unwanted);
        }
        if orphaned {
            return Ok(End::Orphaned);
        }
    }
}

/// The output of the command: the first part is kept, the rest is discarded so that the command does not block.
struct Said {
    output: File,
    text: Vec<u8>,
    /// All writers have closed the pipe.
    is_over: bool,
}

impl Said {
    /// Reads the available output.
    fn listen(&mut self) {
        let mut part = [0; OUTPUT_MAX];
        // Limit the number of reads, so that endless output cannot keep the deadline from being checked.
        for _turn in 0..16 {
            match self.output.read(&mut part) {
                Ok(length) if length > 0 => {
                    let room = OUTPUT_MAX - self.text.len();
                    self.text.extend_from_slice(&part[..length.min(room)]);
                }
                Ok(_end) => {
                    self.is_over = true;
                    return;
                }
                Err(_nothing_yet) => return,
            }
        }
    }
}

/// The answer for a command that exited by itself.
fn verdict(status: Option<WaitStatus>, text: &[u8]) -> Answer {
    let code = status.and_then(WaitStatus::exit_status);
    let signal = status.and_then(WaitStatus::terminating_signal);
    let exit = Exit { code, signal, ..Exit::lost(Default::default()) };
    match exit.describe(&Default::default()) {
        None => Answer::Passed,
        Some(end) => with_output(Answer::Failed(end), text),
    }
}

/// Appends the command's output to the reason of a failure. Any other answer is returned unchanged.
fn with_output(answer: Answer, text: &[u8]) -> Answer {
    let Answer::Failed(why) = answer else { return answer };
    let text = String::from_utf8_lossy(text);
    let words: Vec<_> = text.split(|c: char| c.is_whitespace() || c.is_control()).collect();
    let words = words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    let mut why = if words.is_empty() { why } else { format!("{why}: {words}") };
    why.truncate(why.floor_char_boundary(PROBE_TEXT_MAX));
    Answer::Failed(why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::record::parse;

    #[test]
    fn only_steps_that_depend_on_the_task_make_it_unhealthy() {
        let record: LaunchRecord = parse(
            br#"{"format":1,"record":{"task":"0000000000000000000000003","program":"/bin/a",
            "arguments":["a"],"env":[],"account":null,"workdir":"/","own_workdir":false,
            "hostname":null,"group":{"unified":null,"joined":[],"freezer":null,"memory":null},
            "refuge":[],"log_dir":"/l","log":{"max_file":1048576,"max_files":3}}}"#,
        )
        .expect("the record is valid");
        let own = [Step::Account, Step::Workdir, Step::Execute];
        for step in Step::ALL {
            let answer = not_started(StartError { step, errno: libc::EAGAIN, part: None }, &record);
            assert_eq!(matches!(answer, Answer::Failed(_)), own.contains(&step), "{answer:?}");
            assert_eq!(matches!(answer, Answer::Unknown(_)), !own.contains(&step), "{answer:?}");
        }
    }
}
