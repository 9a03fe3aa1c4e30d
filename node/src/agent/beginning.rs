//! The state in which the agent finds a task when it creates the task's actor.

use std::time::Duration;

use swarm_runtime::{Exit, Started};

/// The state from which the actor starts.
#[derive(Debug)]
pub(super) enum Beginning {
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
    /// The program has ended, and is restarted in its task after this delay.
    Restart(Duration),
    /// Another program took a port of the task, so the task starts again with another port.
    Moved,
}
