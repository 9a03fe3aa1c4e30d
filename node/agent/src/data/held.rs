//! Stops a run while the node holds one of its volumes, and restarts it in place. See [`crate::data::holds`].
//!
//! The stop is no failure, and uses up no restart attempt.

use std::path::PathBuf;

use futures::future::pending;
use swarm_model::id::TaskId;
use swarm_model::task::Restarts;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_runtime::blocking::Blocking;
use tokio::sync::watch;

use crate::beginning::Beginning;
use crate::container::VolumeDisk;
use crate::task::{End, TaskActor};

impl TaskActor {
    /// Like [`TaskActor::live`]. To the rest of the actor, a hold looks like the leader's order to stop.
    pub(crate) async fn live_unless_held(&mut self, beginning: Beginning) -> End {
        let Some((user, order)) = self.volume_gate.user.clone().zip(self.order.clone()) else {
            return Box::pin(self.live(beginning)).await;
        };
        let mark = Mark::of(&order.volumes, self.launch.task);
        let (has_ended, mut is_marked) = (matches!(beginning, Beginning::Ended(_)), false);
        match beginning {
            Beginning::Starting
            | Beginning::Running(_)
            | Beginning::Outlives(_)
            | Beginning::Ended(_) => {
                user.adopt();
                is_marked = mark.exists().await;
            }
            Beginning::Rebooted | Beginning::Restart { .. } => mark.remove().await,
            Beginning::Fresh | Beginning::Moved => {}
        }
        if is_marked {
            user.tell();
        }
        let (own, desired) = watch::channel(self.wanted());
        let mut assigned = std::mem::replace(&mut self.desired, desired);
        let relay = async {
            loop {
                let state = *assigned.borrow_and_update();
                own.send_replace(if user.is_told() {
                    state.max(DesiredState::Shutdown)
                } else {
                    state
                });
                tokio::select! {
                    biased;
                    Ok(()) = assigned.changed() => {}
                    () = user.told(), if !user.is_told() => mark.write().await,
                    else => return pending().await,
                }
            }
        };
        let end = tokio::select! {
            biased;
            never = relay => never,
            end = Box::pin(self.live(beginning)) => end,
        };
        self.desired = assigned;

        if !user.is_told() {
            return end;
        }
        // A program that has finished before it got its signal does not run again.
        let was_stopped = |state| state != ObservedState::Complete || has_ended && is_marked;
        match end {
            End::Over(end) if self.wanted() < DesiredState::Shutdown && was_stopped(end.state) => {
                let recorded = self.views.peek().tasks.get(&self.launch.task).map(|it| it.restart);
                let first =
                    Restarts { record: recorded.unwrap_or_default(), ..Restarts::default() };
                let before = self.renewer.records.borrow().restarts.unwrap_or(first);
                let (last_exit, ended_at) = (Some(end.exit.unwrap_or_default()), end.since);
                End::Restart(
                    end,
                    Restarts { pending: true, last_exit, ended_at, not_before: ended_at, ..before },
                )
            }
            other => {
                mark.remove().await;
                other
            }
        }
    }

    /// Whether the run is being stopped because of a hold.
    pub(crate) fn is_held(&self) -> bool {
        self.volume_gate.user.as_ref().is_some_and(|it| it.is_told())
    }
}

/// A file that tells the next daemon that the run has not ended by itself. A full disk does not delay the stop.
struct Mark {
    path: PathBuf,
    work: Blocking,
}

impl Mark {
    fn of(disk: &VolumeDisk, task: TaskId) -> Self {
        Self { path: swarm_runtime::Leases::mark(disk.volumes.data_dir(), task), work: disk.work }
    }

    async fn exists(&self) -> bool {
        let path = self.path.clone();
        self.work.run(move || path.exists()).await
    }

    async fn write(&self) {
        let path = self.path.clone();
        let write = move || {
            path.parent()
                .map_or(Ok(()), std::fs::create_dir_all)
                .and_then(|()| std::fs::write(&path, ""))
        };
        self.work.run(write).await.ok();
    }

    async fn remove(&self) {
        let path = self.path.clone();
        self.work.run(move || std::fs::remove_file(path)).await.ok();
    }
}
