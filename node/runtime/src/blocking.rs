//! Runs a node's blocking work on files and tables. Consensus and task output use their own threads.

/// The way in which blocking work is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocking {
    /// On the runtime's threads for blocking work.
    Threads,
    /// At once, in the calling task: for simulations, whose time stands still while threads work.
    Inline,
}

impl Blocking {
    /// Does `work` and waits for it.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Self::Inline => work(),
            Self::Threads => match tokio::task::spawn_blocking(work).await {
                Ok(done) => done,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime is shutting down and never started the work. The caller ends with it.
                Err(_shut_down) => std::future::pending().await,
            },
        }
    }
}
