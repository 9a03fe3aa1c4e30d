//! Limits the number of concurrent starts, without letting starts that hang block all others.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Maximum number of concurrent starts: more would only queue in the kernel, and each needs a thread.
const CONCURRENT: usize = 8;
/// How long a start counts. One that waits for a silent file server can take many minutes.
const TURN: Duration = Duration::from_secs(10);

/// The permits for starts.
#[derive(Debug)]
pub(super) struct StartLimit(Semaphore);

impl StartLimit {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(CONCURRENT))
    }

    /// Waits for a permit, and runs `start` to its end.
    pub(super) async fn run<T>(&self, start: impl Future<Output = T>) -> T {
        // The semaphore is never closed.
        let (permit, mut start) = (self.0.acquire().await.ok(), pin!(start));
        let in_time = timeout(TURN, &mut start).await;
        drop(permit);
        match in_time {
            Ok(done) => done,
            Err(_late) => start.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[test(paused)]
    async fn starts_that_hang_delay_another_by_one_turn() {
        let (limit, began) = (StartLimit::new(), Instant::now());
        let hanging = join_all((0..CONCURRENT).map(|_| limit.run(sleep(TURN * 100))));
        let (_, waited) = tokio::join!(biased; hanging, limit.run(async { began.elapsed() }));
        assert_eq!((waited, began.elapsed()), (TURN, TURN * 100));
    }
}
