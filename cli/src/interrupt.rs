//! Ctrl-C during a wait for work that the cluster completes without this command.

use crate::exit::{Exit, Failure};

/// Waits for the end of `work`. `rest` tells what continues after Ctrl-C and where to see it.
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
