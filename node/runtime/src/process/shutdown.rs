//! Stops a task when its supervisor receives SIGTERM. The task is stopped as by `swarm service rm`, but without a
//! daemon.
//!
//! A supervisor gets SIGTERM when the machine, the container or the login session in which it runs shuts down.
//! Every process then gets SIGTERM, and SIGKILL some time later.

use std::time::{Duration, Instant};

use rustix::process::{Pid, kill_process};
use swarm_model::runtime::Signal;

use super::children::{Children, Reach};
use super::launch_record::StopRecord;
use super::processes::{now, send};
use super::record::RunDir;

/// If a program exits at most this long before its supervisor gets SIGTERM, the exit is attributed to the
/// shutdown.
const TOGETHER: Duration = Duration::from_secs(1);

/// The state of one task's shutdown.
#[derive(Debug)]
pub(super) struct Shutdown {
    stop: StopRecord,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// No shutdown was requested.
    Runs,
    /// The program has received its stop signal, and will be killed at `kill_at`.
    Stops { kill_at: Instant },
    /// The program was killed.
    Killed,
    /// The program has exited.
    Ended { at: Instant },
}

impl Shutdown {
    /// The initial state for a running task. `stop` says how the task is stopped.
    pub(super) fn new(stop: StopRecord) -> Self {
        Self { stop, state: State::Runs }
    }

    /// Handles the supervisor's SIGTERM: sends the stop signal to `program`, if one is running, and records in
    /// `dir` that the task ends because of a shutdown. `reach` says whether the program got the SIGTERM too.
    pub(super) fn begin(&mut self, dir: &RunDir, program: Option<Pid>, reach: Reach) {
        match self.state {
            State::Runs => {
                if let Some(program) = program.filter(|_| needs_signal(self.stop.signal, reach)) {
                    send(program, self.stop.signal.number());
                }
                self.state = State::Stops { kill_at: now() + self.stop.grace() };
                // If the pre hook is still running, the program must not start after it.
                dir.unwant().ok();
                // If the disk is full, the shutdown cannot be recorded, and the task is later treated as if it had
                // ended by itself.
                dir.note_shutdown().ok();
            }
            State::Ended { at } if now().saturating_duration_since(at) < TOGETHER => {
                dir.note_shutdown().ok();
            }
            State::Stops { .. } | State::Killed | State::Ended { .. } => {}
        }
    }

    /// The end of the program's grace period.
    pub(super) fn due(&self) -> Option<Instant> {
        match self.state {
            State::Stops { kill_at } => Some(kill_at),
            State::Runs | State::Killed | State::Ended { .. } => None,
        }
    }

    /// Kills `program` if its grace period is over. The task's other processes are killed once the program has
    /// ended.
    pub(super) fn enforce(&mut self, program: Option<Pid>) {
        if self.due().is_some_and(|due| due <= now()) {
            program.map(|program| kill_process(program, rustix::process::Signal::KILL));
            self.state = State::Killed;
        }
    }

    /// Records that the program has ended, even while other programs of the task still run.
    pub(super) fn program_ended(&mut self) {
        self.state = State::Ended { at: now() };
    }

    /// Handles a pending SIGTERM. Call this before recording the task's end, because the program may get the
    /// signal before the supervisor does.
    pub(super) fn finish(&mut self, dir: &RunDir, children: &Children) {
        if children.is_terminated() {
            self.begin(dir, None, Reach::Everyone);
        }
    }
}

/// Whether the program still needs its stop signal. The program must not get SIGTERM twice, because many programs
/// exit at once on a second SIGTERM.
fn needs_signal(signal: Signal, reach: Reach) -> bool {
    match reach {
        Reach::Supervisor => true,
        Reach::Everyone => signal != Signal::TERM,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_gets_its_stop_signal_once() {
        let (term, int) = (Signal::TERM, "INT".parse().unwrap());
        assert!(needs_signal(term, Reach::Supervisor) && needs_signal(int, Reach::Supervisor));
        assert!(needs_signal(int, Reach::Everyone), "a signal other than SIGTERM must be sent");
        assert!(!needs_signal(term, Reach::Everyone), "the program has SIGTERM already");
    }
}
