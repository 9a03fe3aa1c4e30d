//! Waits for a condition with a deadline, and measures durations.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

/// Pause between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(10);

/// Calls `look` repeatedly until it returns a value.
///
/// # Errors
/// When `look` returns no value within `deadline`. The message contains `what`.
pub async fn wait_until<T>(
    what: &str,
    deadline: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> Result<T> {
    let end = Instant::now() + deadline;
    loop {
        if let Some(seen) = look().await {
            return Ok(seen);
        }
        if Instant::now() >= end {
            bail!("timed out after {deadline:?} waiting for: {what}");
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// Measures a duration.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts the measurement.
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}
