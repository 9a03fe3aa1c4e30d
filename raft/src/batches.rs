//! Gathers the requests that arrive while a batch is under way into the next batch.
//!
//! A round through the group costs packets, syncs and wake-ups on every member, whatever it carries. A single
//! client never waits for others.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use swarm_net::task::TaskGroup;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum number of requests that wait. Further callers wait for room.
const WAITING: usize = 1024;
/// The next batch begins after this time even if earlier ones are under way, so slow links carry several at once.
const OVERLAP: Duration = Duration::from_millis(20);
/// With this many concurrent clients, a batch may wait for the clients that have just got their answers.
const CROWD: usize = 4;
/// A batch of this size waits for nobody.
const ENOUGH: usize = 48;

/// The queue of a task that runs batches. The task ends when this value is dropped.
pub(crate) struct Batches<T> {
    queue: mpsc::Sender<T>,
    _task: TaskGroup,
}

impl<T: Send + 'static> Batches<T> {
    /// Calls `run` for each batch. At most `most` batches are under way. After a batch, most of a crowd gets
    /// `linger` to return. It would otherwise split into two halves, each of which waits for the other's round.
    pub(crate) fn start(
        most: usize,
        linger: Duration,
        run: impl Fn(Vec<T>) -> BoxFuture<'static, ()> + Send + 'static,
    ) -> Self {
        let ((queue, mut waiting), task) = (mpsc::channel::<T>(WAITING), TaskGroup::new());
        task.spawn("raft batches", async move {
            let mut running = FuturesUnordered::<BoxFuture<'static, ()>>::new();
            let mut batch = Vec::new();
            loop {
                let has_room = running.len() < most;
                if batch.is_empty() {
                    tokio::select! {
                        biased;
                        Some(()) = running.next() => continue,
                        count = waiting.recv_many(&mut batch, WAITING), if has_room => if count == 0 { return },
                    }
                }
                let answered = batch.len();
                running.push(run(std::mem::take(&mut batch)));
                timeout(OVERLAP, async { while running.next().await.is_some() {} }).await.ok();
                let clients = answered + waiting.len();
                if running.is_empty() && clients >= CROWD && !linger.is_zero() {
                    let wanted = (clients - clients / 8).min(ENOUGH);
                    let gather = async {
                        while batch.len() < wanted && waiting.recv_many(&mut batch, WAITING).await > 0 {}
                    };
                    timeout(linger, gather).await.ok();
                }
            }
        });
        Self { queue, _task: task }
    }

    /// Adds `request` to a batch that has not begun yet. Drops it if the runtime is shutting down.
    pub(crate) async fn add(&self, request: T) {
        self.queue.send(request).await.ok();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::time::{Instant, sleep};

    use super::*;

    const LINGER: Duration = Duration::from_millis(2);

    #[tokio::test(start_paused = true)]
    async fn clients_that_start_apart_come_to_share_each_batch() {
        let batches = Batches::start(2, LINGER, |batch: Vec<oneshot::Sender<usize>>| {
            let size = batch.len();
            let answer =
                move |()| batch.into_iter().for_each(|it| it.send(size).expect("it waits"));
            sleep(5 * LINGER).map(answer).boxed()
        });
        let client = async |delay: u64| {
            let mut sizes = Vec::new();
            for pause in [delay, 1, 1] {
                sleep(Duration::from_millis(pause)).await;
                let (tell, told) = oneshot::channel();
                batches.add(tell).await;
                sizes.push(told.await.expect("an answer"));
            }
            sizes
        };
        assert_eq!(futures::future::join_all((0..6).map(&client)).await[0], [1, 6, 6]);
    }

    /// The start in milliseconds and the size of each batch, for requests at 0, 1 and 2 ms.
    async fn batches(most: usize, millis: u64) -> Vec<(u128, usize)> {
        let ((tell, mut told), start) = (mpsc::channel(3), Instant::now());
        let batches = Batches::start(most, LINGER, move |batch: Vec<u8>| {
            tell.try_send((start.elapsed().as_millis(), batch.len())).expect("room for all");
            sleep(Duration::from_millis(millis)).boxed()
        });
        for request in 0..3 {
            batches.add(request).await;
            sleep(Duration::from_millis(1)).await;
        }
        sleep(Duration::from_secs(1)).await;
        std::iter::from_fn(|| told.try_recv().ok()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_the_batch_under_way_unless_it_is_slow() {
        assert_eq!(batches(2, 5).await, [(0, 1), (5, 2)]);
        assert_eq!(batches(2, 300).await, [(0, 1), (OVERLAP.as_millis(), 2)]);
        assert_eq!(batches(1, 300).await, [(0, 1), (300, 2)]);
    }
}
