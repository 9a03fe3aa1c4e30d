//! Runs blocking work on files and tables from async code.

use std::io;

/// The way in which blocking work is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocking {
    /// On tokio's blocking thread pool.
    Threads,
    /// Immediately, in the calling task. Simulations use this, because simulated time does not advance while other
    /// threads work.
    Inline,
}

impl Blocking {
    /// Runs `work` and waits for its result.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Self::Inline => work(),
            Self::Threads => match tokio::task::spawn_blocking(work).await {
                Ok(done) => done,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime is shutting down and never started the work. Waiting forever is safe, because the
                // shutdown also drops the calling task.
                Err(_shut_down) => std::future::pending().await,
            },
        }
    }

    /// Like [`Blocking::run`], for callers that have to report every failure as an error.
    ///
    /// # Errors
    /// The error of `work`. On the thread pool, a panic and a shutdown of the runtime are errors, too.
    pub async fn try_run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match self {
            Self::Inline => work(),
            Self::Threads => {
                tokio::task::spawn_blocking(work).await.map_err(io::Error::other).flatten()
            }
        }
    }
}
