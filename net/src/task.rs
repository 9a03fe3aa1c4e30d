//! The owner of every spawned task: it starts, cancels, awaits and finally aborts tasks.
//!
//! A task group does not restart tasks that have ended. The code that spawns a task is responsible for restarts.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long to wait for aborted tasks to be dropped.
const ABORT_GRACE: Duration = Duration::from_millis(500);

/// A group of tasks that end together. Clones are handles to the same group.
#[derive(Debug, Clone, Default)]
pub struct TaskGroup {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    tracker: TaskTracker,
    /// Asks tasks to end by themselves.
    cancel: CancellationToken,
    /// Drops the tasks that did not end.
    abort: CancellationToken,
    running: Mutex<BTreeMap<&'static str, usize>>,
}

impl TaskGroup {
    /// An empty group.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts `future` as a task. `name` appears in messages about tasks that do not end.
    ///
    /// The future should watch [`TaskGroup::token`]. A future that is spawned after [`TaskGroup::shutdown`] does
    /// not run.
    pub fn spawn<F>(&self, name: &'static str, future: F) -> AbortHandle
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(future))
    }

    /// Not generic, so that the compiler generates tokio's task code once instead of once per future.
    #[expect(clippy::disallowed_methods, reason = "the one place that spawns")]
    fn spawn_boxed(&self, name: &'static str, future: BoxFuture<'static, ()>) -> AbortHandle {
        let entry = Entry::new(self.inner.clone(), name);
        let task = async move {
            let inner = entry.inner.clone();
            tokio::select! {
                biased;
                () = inner.abort.cancelled() => {}
                () = future => {}
            }
            drop(entry);
        };
        tokio::spawn(self.inner.tracker.track_future(task)).abort_handle()
    }

    /// The token that tells the group's tasks to end.
    pub fn token(&self) -> CancellationToken {
        self.inner.cancel.clone()
    }

    /// The names of the running tasks, with a count for each name.
    pub fn running(&self) -> BTreeMap<&'static str, usize> {
        self.inner.running.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Cancels all tasks, waits for them until `deadline` has passed, then aborts the rest.
    ///
    /// Returns the names of the aborted tasks. Tasks that are spawned later do not run.
    pub async fn shutdown(&self, deadline: Duration) -> Vec<&'static str> {
        self.inner.cancel.cancel();
        self.inner.tracker.close();
        if tokio::time::timeout(deadline, self.inner.tracker.wait()).await.is_ok() {
            self.inner.abort.cancel();
            return Vec::new();
        }
        let late: Vec<_> = self.running().into_keys().collect();
        self.inner.abort.cancel();
        if tokio::time::timeout(ABORT_GRACE, self.inner.tracker.wait()).await.is_err() {
            tracing::warn!(tasks = ?self.running(), "tasks block their thread and cannot be aborted");
        }
        late
    }
}

/// Counts one task until it ends for any reason.
struct Entry {
    inner: Arc<Inner>,
    name: &'static str,
}

impl Entry {
    fn new(inner: Arc<Inner>, name: &'static str) -> Self {
        *inner.running.lock().unwrap_or_else(PoisonError::into_inner).entry(name).or_default() += 1;
        Self { inner, name }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut running = self.inner.running.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = running.get_mut(self.name) {
            *count -= 1;
            if *count == 0 {
                running.remove(self.name);
            }
        }
    }
}

/// Sleeps for `pause`. Unlike tokio's sleep, a pause of zero takes no time.
pub async fn rest(pause: Duration) {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shutdown_waits_for_tasks_that_end_by_themselves() {
        let group = TaskGroup::new();
        let token = group.token();
        group.spawn("polite", async move { token.cancelled().await });
        assert_eq!(group.running().get("polite"), Some(&1));
        assert!(group.shutdown(Duration::from_secs(5)).await.is_empty());
        assert!(group.running().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_aborts_and_names_tasks_that_hang() {
        let group = TaskGroup::new();
        group.spawn("hanging", std::future::pending());
        assert_eq!(group.shutdown(Duration::from_millis(10)).await, ["hanging"]);
        assert!(group.running().is_empty());
    }

    #[tokio::test]
    async fn tasks_spawned_after_shutdown_do_not_run() {
        let group = TaskGroup::new();
        group.shutdown(Duration::from_secs(1)).await;
        let (tell, told) = tokio::sync::oneshot::channel();
        group.spawn("late", async move { tell.send(()).expect("someone listens") });
        assert!(told.await.is_err(), "a task that is spawned after the shutdown must not run");
    }
}
