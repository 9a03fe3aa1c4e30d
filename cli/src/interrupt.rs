//! Handles Ctrl-C while a command waits for work in the cluster. The cluster completes that work even if the
//! command exits.

use crate::exit::{Exit, Failure};

/// Waits for the end of `work`. `rest` is the message that tells the user what continues after Ctrl-C and how to
/// check on it.
///
/// # Errors
/// On Ctrl-C. The exit code is 1, since the command does not know the result.
pub(crate) async fn watch<T>(work: impl Future<Output = T>, rest: &str) -> Result<T, Failure> {
    tokio::select! {
        ended = work => Ok(ended),
        _ = tokio::signal::ctrl_c() => {
            Err(Failure::new(Exit::Interrupted, format!("interrupted: {rest}")))
        }
    }
}
