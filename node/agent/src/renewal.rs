//! New versions of configs and secrets for a running task, with `--on-change signal`.
//!
//! The versions come from the task's [`Record`], in which the agent stores the task's assignment. The runtime
//! knows which versions the task has, so applying the same record again is harmless.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::companion::CompanionSpec;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::runtime::Signal;
use swarm_model::task_template::OnChange;
use swarm_runtime::{Launch, TaskRuntime};
use tokio::sync::watch;

use crate::launch::{self, Here, SecretFile};
use crate::record::Record;
use crate::secrets::Secrets;

/// Delay before a failed attempt is repeated.
const RETRY: Duration = Duration::from_secs(5);

/// Everything that is needed to give a task its new files.
#[derive(Debug, Clone)]
pub(crate) struct Renewer {
    /// The task's record, which changes with each assignment.
    pub(crate) records: watch::Receiver<Arc<Record>>,
    /// This node's id, which is used to expand templates.
    pub(crate) node: NodeId,
    /// The node's host name, which is used to expand templates.
    pub(crate) hostname: String,
    /// The secrets of this node's tasks.
    pub(crate) secrets: Secrets,
    /// The task's runtime.
    pub(crate) runtime: Arc<dyn TaskRuntime>,
    /// The container of a pod that gets the files, with its id in the runtime.
    pub(crate) container: Option<Box<(TaskId, CompanionSpec)>>,
}

/// The newest configs of a task, and its secrets without their contents.
pub(crate) struct Newest {
    /// The description from which the runtime starts the task. It includes the configs.
    pub(crate) launch: Launch,
    /// The secrets.
    pub(crate) secrets: Vec<SecretFile>,
    signal: Signal,
}

impl Renewer {
    /// The newest files; `None` if the task keeps the versions that it started with.
    ///
    /// # Errors
    /// When a template cannot be expanded.
    pub(crate) fn newest(&mut self) -> Result<Option<Newest>, String> {
        let record = self.records.borrow_and_update().clone();
        let (task, record) = match self.container.as_deref() {
            Some((id, container)) => (*id, Arc::new(record.only(container))),
            None => (record.assignment.task, record),
        };
        let template = &record.assignment.template;
        if template.on_change != OnChange::Signal {
            return Ok(None);
        }
        let here = Here::new(self.node, &self.hostname, &record.assignment, &*self.runtime);
        let launch = launch::launch(&record, &here);
        let launch = Launch { task, ..launch.map_err(|error| error.to_string())? };
        let secrets = launch::secrets(&record.assignment);
        let signal = template.reload_signal.unwrap_or(Signal::HUP);
        Ok(Some(Newest { launch, secrets, signal }))
    }

    /// Whether the record has changed since the last call of [`Renewer::newest`].
    pub(crate) fn has_changed(&self) -> bool {
        self.records.has_changed().unwrap_or(false)
    }

    /// Applies new versions until the future is dropped. `version` identifies the files that the task has, if that
    /// is known.
    ///
    /// # Cancel safety
    /// Safe: the next run repeats an interrupted change.
    pub(crate) async fn run(mut self, mut version: Option<String>) -> Infallible {
        loop {
            let renewed = self.renew(&mut version).await;
            let changed = self.records.changed();
            let changed = if let Err(error) = renewed {
                tracing::warn!(error, "cannot update a task's configs or secrets");
                tokio::time::timeout(RETRY, changed).await.unwrap_or(Ok(()))
            } else {
                changed.await
            };
            if changed.is_err() {
                // The daemon is shutting down.
                std::future::pending::<()>().await;
            }
        }
    }

    async fn renew(&mut self, version: &mut Option<String>) -> Result<(), String> {
        let Some(Newest { launch, secrets, signal }) = self.newest()? else { return Ok(()) };
        if version.as_ref() == Some(&launch.files_version) {
            return Ok(());
        }
        let (task, newest) = (launch.task, launch.files_version.clone());
        let of = |why: String| format!("task {task}: {why}");
        let secrets = self.secrets.files(&secrets).await.map_err(|why| of(why.to_string()))?;
        let renewed = self.runtime.renew(Arc::new(Launch { secrets, ..launch }), signal).await;
        renewed.map_err(|failure| of(failure.to_line()))?;
        *version = Some(newest);
        Ok(())
    }
}
