//! Names the crashing companions of a task in its health message.

use crate::task::TaskStatus;

/// The prefix of the health message for a task with crashing companions. The companions' names follow.
pub const CRASHING: &str = "containers have crashed or cannot start: ";

/// The companions that a task's status lists as crashing.
pub fn crashing_companions(status: &TaskStatus) -> Vec<&str> {
    let names = status.health.as_ref().and_then(|it| it.message.strip_prefix(CRASHING));
    names.into_iter().flat_map(|it| it.split(", ")).collect()
}
