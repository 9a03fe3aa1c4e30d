//! The types of a progress report.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::id::{NodeId, TaskId};
use swarm_model::meta::Version;
use swarm_model::slot::Slot;
use swarm_model::units::Timestamp;

/// What a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expect {
    /// The caller waits only for updates that began at this version or later. With `None`, it waits for no update.
    pub since: Option<Version>,
    /// Whether a rollback was requested. A rollback that was not requested is a failure.
    pub back: bool,
    /// Time for which every task has to run.
    pub monitor: Duration,
}

/// What a caller keeps from one report to the next.
#[derive(Debug, Default)]
pub struct Seen {
    /// Time since the first report, on a monotonic clock. The caller sets it.
    pub elapsed: Duration,
    /// The last line that each failed task wrote to stderr; `None` for a task that wrote nothing. The caller adds
    /// these lines.
    pub last_lines: BTreeMap<Ended, Option<String>>,
    /// When each task was first seen running.
    pub(super) running_since: BTreeMap<TaskId, Duration>,
    /// The target version of the update.
    pub(super) to: Option<Version>,
    /// The number of the job's run.
    pub(super) run: Option<u64>,
    /// The slots that have failed, and have not run for long since.
    pub(super) failing: BTreeMap<Slot, Failing>,
}

/// The failures of one slot. Times are on the clock of [`Seen::elapsed`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Failing {
    /// When the first failure was seen.
    pub(super) since: Duration,
    /// When the slot was last seen without a running task.
    pub(super) last_down: Duration,
    /// The task that failed last, and its version, which a restart in place changes.
    pub(super) attempt: (TaskId, Version),
}

/// How a task ended. Tasks with the same name and error usually write the same lines, so only the output of the
/// first such task is read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ended {
    /// The name of the task.
    pub name: String,
    /// Its error.
    pub error: String,
}

/// A failed task whose last line on stderr is not known yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unread {
    /// The task.
    pub task: TaskId,
    /// The task's node, which stores the output.
    pub node: NodeId,
    /// The key for [`Seen::last_lines`].
    pub ended: Ended,
}

/// A report on whether a service runs as wanted, a node is drained, or the CA was replaced. If not, the report
/// gives the reasons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The phase.
    pub phase: Phase,
    /// Number of tasks in the wanted state: running, updated to the new version, or succeeded. For a node, the
    /// number of tasks that it still has.
    pub ready: u32,
    /// Number of wanted tasks.
    pub desired: u32,
    /// The state in words.
    pub message: String,
    /// Why tasks are not in their desired state.
    pub reasons: Vec<Reason>,
    /// The images that nodes are downloading for tasks.
    pub downloads: Vec<Reason>,
    /// When the next delayed task or scheduled run starts.
    pub next_at: Option<Timestamp>,
    /// Time after which the report may change even if the state does not.
    pub look_again: Option<Duration>,
    /// The failed tasks in this report whose last line on stderr is not known.
    pub unread: Vec<Unread>,
}

/// The phase of a service, a drain or a CA replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Tasks are being started or stopped.
    Starting,
    /// An update replaces tasks, or nodes get certificates of a new CA.
    Updating,
    /// A rollback replaces tasks.
    RollingBack,
    /// A run of the job is active.
    Running,
    /// The tasks of a node move to other nodes.
    Draining,
    /// The wait is over.
    Ended(Ending),
}

/// How a wait ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// All wanted tasks run.
    Converged,
    /// The canary runs; a user decides whether the other tasks follow.
    CanaryWaits,
    /// The run of the job is complete.
    RunComplete,
    /// The change started no run of the job, or the run is suspended.
    NoRun,
    /// The update was rolled back.
    RolledBack,
    /// The update is paused.
    UpdatePaused,
    /// Another update replaced the expected one.
    Replaced,
    /// A task ended, and the restart policy allows no further attempt.
    GivenUp,
    /// No node can start one of the tasks until the cause is corrected.
    Rejected,
    /// A task keeps failing, and is restarted without end.
    Crashing,
    /// The service is removed.
    Removed,
    /// The run of the job failed.
    RunFailed,
    /// Another run replaced the run of the job.
    RunReplaced,
    /// A user stopped the run of the job.
    RunStopped,
    /// The run of the job ended, and its result is no longer stored.
    RunForgotten,
    /// The node has no task any more.
    Drained,
    /// The node keeps its tasks, because it is active, paused or down.
    NotDrained,
    /// All earlier certificate authorities are now invalid.
    CaReplaced,
}

impl Ending {
    /// Whether this is the outcome that the caller waited for.
    pub fn is_success(self) -> bool {
        match self {
            Self::Converged
            | Self::CanaryWaits
            | Self::RunComplete
            | Self::NoRun
            | Self::Removed
            | Self::Drained
            | Self::CaReplaced => true,
            Self::RolledBack
            | Self::UpdatePaused
            | Self::Replaced
            | Self::GivenUp
            | Self::Rejected
            | Self::Crashing
            | Self::RunFailed
            | Self::RunReplaced
            | Self::RunStopped
            | Self::RunForgotten
            | Self::NotDrained => false,
        }
    }

    /// The code in the JSON of the API, which never changes.
    pub fn word(self) -> &'static str {
        match self {
            Self::Converged => "converged",
            Self::CanaryWaits => "canary_waits",
            Self::RunComplete => "run_complete",
            Self::NoRun => "no_run",
            Self::RolledBack => "rolled_back",
            Self::UpdatePaused => "update_paused",
            Self::Replaced => "replaced",
            Self::GivenUp => "given_up",
            Self::Rejected => "rejected",
            Self::Crashing => "crashing",
            Self::Removed => "removed",
            Self::RunFailed => "run_failed",
            Self::RunReplaced => "run_replaced",
            Self::RunStopped => "run_stopped",
            Self::RunForgotten => "run_forgotten",
            Self::Drained => "drained",
            Self::NotDrained => "not_drained",
            Self::CaReplaced => "ca_replaced",
        }
    }
}

/// Why a task is not in its desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    /// The kind of reason.
    pub cause: Cause,
    /// The task; `None` if the reason is about the service.
    pub task: Option<TaskId>,
    /// The reason in words.
    pub text: String,
    /// The last line that the task wrote to stderr, if it failed.
    pub last_line: Option<String>,
}

/// The kinds of reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// No node can take the task at the moment.
    Pending,
    /// The task failed.
    Failed,
    /// The node cannot run the task.
    Rejected,
    /// The node with the task was lost.
    Orphaned,
    /// The program ends successfully and is started again each time.
    Restarts,
    /// The task runs but is not healthy yet.
    Unhealthy,
    /// The task counts as running, but listens on none of its published TCP ports.
    NotListening,
    /// The pre hook of the task runs.
    Hook,
    /// The node downloads the image.
    Pulling,
    /// An old task cannot be replaced yet, in an update or a drain.
    HeldBack,
    /// An earlier update is paused, or the update is on hold, which means that it leaves some slots unchanged on
    /// purpose.
    UpdatePaused,
    /// A removed task cannot be stopped, because its node is down.
    NodeDown,
    /// The canary of an update waits for a decision.
    CanaryWaits,
}

impl Cause {
    /// The code in the JSON of the API, which never changes.
    pub fn word(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Orphaned => "orphaned",
            Self::Restarts => "restarts",
            Self::Unhealthy => "unhealthy",
            Self::NotListening => "not_listening",
            Self::Hook => "hook",
            Self::Pulling => "pulling",
            Self::NodeDown => "node_down",
            Self::HeldBack => "held_back",
            Self::UpdatePaused => "update_paused",
            Self::CanaryWaits => "canary_waits",
        }
    }
}

impl Progress {
    /// A report that has only a phase and a message.
    pub(super) fn new(phase: Phase, message: String) -> Self {
        Self {
            phase,
            ready: 0,
            desired: 0,
            message,
            reasons: Vec::new(),
            downloads: Vec::new(),
            next_at: None,
            look_again: None,
            unread: Vec::new(),
        }
    }
}
