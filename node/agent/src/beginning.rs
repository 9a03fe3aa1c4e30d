//! The state in which the agent finds a task when it creates the task's actor.

use std::time::Duration;

use swarm_model::task::Restarts;
use swarm_runtime::{Exit, Started};

/// The state from which the actor starts.
#[derive(Debug)]
pub(crate) enum Beginning {
    /// The task was never started on this node.
    Fresh,
    /// An earlier daemon began to start the task, and the result is not known yet.
    Starting,
    /// An earlier daemon started the task, and the task is still running.
    Running(Started),
    /// An earlier daemon started the task. The program has ended with this result, and the post hook is still
    /// running.
    Outlives(Exit),
    /// An earlier daemon started the task, and the task has ended in the meantime.
    Ended(Exit),
    /// The task died when the machine went down. The task is started again under the same id, because there may be
    /// no leader to replace it.
    Rebooted,
    /// A run has ended, and the program is restarted in its task.
    Restart {
        delay: Duration,
        /// Whether the program ran. Otherwise the node has refused to start it.
        has_run: bool,
    },
    /// Another program took a port of the task, so the task starts again with another port.
    Moved,
}

impl Beginning {
    /// The restart that `restarts` announces, after `delay`.
    pub(crate) fn restart(restarts: &Restarts, delay: Duration) -> Self {
        Self::Restart { delay, has_run: restarts.last_exit.is_some() }
    }

    /// Whether the task has run on this node before. The cluster then has the records of its data, and the start
    /// must not wait for them: without a leader, the replica of a restarted daemon may never get them.
    pub(crate) fn has_run(&self) -> bool {
        matches!(self, Self::Rebooted | Self::Restart { has_run: true, .. })
    }
}
