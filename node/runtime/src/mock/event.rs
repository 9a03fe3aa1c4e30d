//! The events of simulated tasks, for checks of invariants.

use swarm_model::id::TaskId;
use swarm_model::runtime::Signal;
use swarm_model::units::Timestamp;

use crate::Exit;

/// An event of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MockEvent {
    /// Its time.
    pub at: Timestamp,
    /// The task.
    pub task: TaskId,
    /// The event.
    pub what: MockEventKind,
}

/// The kinds of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MockEventKind {
    /// It was prepared.
    Prepared,
    /// It was started.
    Started,
    /// A signal was sent to the task.
    Signalled(Signal),
    /// It ended.
    Exited(Exit),
    /// The machine lost power while the task was running.
    Lost,
    /// It was removed.
    Removed,
}
