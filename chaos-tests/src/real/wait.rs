//! Waits for a condition with a deadline, and measures durations.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

/// The shortest and the longest pause between two checks. In between, a pause is a twentieth of the wait so far,
/// or twice the duration of the check: many checks start a program, and would otherwise keep a core busy.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// Calls `look` repeatedly until it returns a value.
///
/// # Errors
/// When `look` returns no value within `deadline`. The message contains `what`.
pub async fn wait_until<T>(
    what: &str,
    deadline: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> Result<T> {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        if let Some(seen) = look().await {
            return Ok(seen);
        }
        if began.elapsed() >= deadline {
            bail!("timed out after {deadline:?} waiting for: {what}");
        }
        sleep((began.elapsed() / 20).max(asked.elapsed() * 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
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
