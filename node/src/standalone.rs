//! Operations on the standalone containers of this node: signals, attached clients, and access to their files.
//!
//! The cluster's state records which containers exist and run. `api/containers` changes that state.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_agent::container::VolumeDisk;
use swarm_agent::idle;
use swarm_gate::backend::Containers;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::port::HostPort;
use swarm_model::runtime::{Signal, Stop};
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_net::transport::MessageStream;
use swarm_runtime::chunk::Ended;
use swarm_runtime::process::{KeptFiles, WritableLayer};
use swarm_runtime::standalone_options::StandaloneOptions;
use swarm_runtime::{ExecRequest, Failure, TaskRuntime};

use crate::remote::exec::{refuse, relay};
use crate::worker::Worker;

/// Maximum number of queued messages of a session. Here, a session is the stream of an attached client or of a
/// copy of files.
const MESSAGES: usize = 4;
/// How long the client of a session may be silent. The limit can be long: both ends of a session are in this
/// process, so each end notices at once when the other end closes.
const SILENCE: Duration = Duration::from_secs(3600);

/// The containers of this node. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct OwnContainers(pub(crate) Arc<Worker>);

impl OwnContainers {
    fn runtime(&self) -> Result<Arc<dyn TaskRuntime>, String> {
        self.0.runtimes.find("container").ok_or_else(|| "this node runs no containers".to_owned())
    }

    async fn forget_commit(&self) {
        let files = KeptFiles::of(&self.0.data_dir);
        if let Err(error) = self.0.work.run(move || files.set_committing(None)).await {
            tracing::warn!(%error, "cannot record the end of a commit");
        }
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let (stop, task) = (self.0.tasks.token(), Box::pin(task));
        self.0.tasks.spawn(name, async move {
            let _stopped = stop.run_until_cancelled(task).await;
        });
    }
}

impl Containers for OwnContainers {
    fn set_stop(&self, task: TaskId, stop: Stop) {
        self.0.board.get().into_iter().for_each(|board| board.set_stop(task, stop));
    }

    fn stop(
        &self,
        task: TaskId,
        how: Option<(Signal, Duration)>,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let (runtime, (done, stopped)) = (self.runtime()?, tokio::sync::oneshot::channel());
            let stop = match how {
                Some((signal, grace)) => runtime.stop(task, signal, grace),
                None => runtime.end(task),
            };
            self.spawn("stop of a task", async move { drop(done.send(stop.await)) });
            let stopped = stopped.await.map_err(|_dropped| "the daemon is stopping")?;
            stopped.map_err(|failure| failure.to_line())
        })
    }

    fn signal(&self, task: TaskId, signal: Signal) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.runtime()?.signal(task, signal).await.map_err(|failure| failure.to_line())
        })
    }

    fn set_paused(&self, task: TaskId, is_paused: bool) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            self.runtime()?.set_paused(task, is_paused).await.map_err(|failure| failure.to_line())
        })
    }

    fn pause_for_commit(&self, task: TaskId) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            if !self.paused(vec![task]).await.is_empty() {
                return Ok(false);
            }
            let (runtime, files) = (self.runtime()?, KeptFiles::of(&self.0.data_dir));
            let recorded = self.0.work.run(move || files.set_committing(Some(task))).await;
            recorded
                .map_err(|error| format!("cannot record the pause of the container: {error}"))?;
            let paused = match runtime.set_paused(task, true).await {
                Err(Failure::NotRunning { .. } | Failure::UnknownTask { .. }) => Ok(false),
                result => result.map_err(|failure| failure.to_line()),
            };
            if paused != Ok(true) {
                self.forget_commit().await;
            }
            paused
        })
    }

    fn end_commit(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let files = KeptFiles::of(&self.0.data_dir);
            let Some(task) = self.0.work.run(move || files.committing()).await else { return };
            let Ok(runtime) = self.runtime() else { return };
            match runtime.set_paused(task, false).await {
                Ok(_) | Err(Failure::NotRunning { .. } | Failure::UnknownTask { .. }) => {
                    self.forget_commit().await;
                }
                Err(error) => {
                    tracing::warn!(task_id = %task, %error, "cannot unpause the container after a commit");
                }
            }
        })
    }

    fn paused(&self, tasks: Vec<TaskId>) -> BoxFuture<'_, BTreeSet<TaskId>> {
        Box::pin(async move {
            match self.runtime() {
                Ok(runtime) if !tasks.is_empty() => runtime.paused(tasks).await,
                Ok(_) | Err(_) => BTreeSet::new(),
            }
        })
    }

    fn limit<'a>(
        &'a self,
        task: TaskId,
        template: &'a TaskTemplate,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let view = self.0.consensus.view();
            let service = view.tasks.get(&task).and_then(|it| view.services.get(&it.service));
            let Some(service) = service else { return Ok(false) };
            let defaults = view.namespaces.get(&service.spec.namespace).map(|it| it.limits());
            let limits = template.resources.limits_or(defaults.unwrap_or_default());
            let cpu = StandaloneOptions::of(template).cpu;
            match self.runtime()?.limit(task, limits, cpu).await {
                Ok(()) => Ok(true),
                Err(Failure::NotRunning { .. } | Failure::UnknownTask { .. }) => Ok(false),
                Err(failure) => Err(failure.to_line()),
            }
        })
    }

    fn layer(&self, service: ServiceId) -> Result<Option<WritableLayer>, String> {
        let layer = KeptFiles::of(&self.0.data_dir).layer(service);
        // Check that the container exists only after opening the layer. Files are deleted only after their
        // container has been removed from the replica, and never while the layer is open. If the container still
        // exists now, the opened layer is therefore complete.
        if !self.0.consensus.view().services.contains_key(&service) {
            return Err("the container was removed".to_owned());
        }
        layer.map_err(|error| format!("cannot read the files of the container: {error}"))
    }

    fn await_addresses(&self, task: TaskId) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(crate::network::await_addresses(&self.0, task))
    }

    fn is_free(&self, port: HostPort) -> bool {
        self.runtime().is_ok_and(|runtime| runtime.can_listen(port))
    }

    fn attach(&self, service: ServiceId) -> BoxFuture<'_, Result<MessageStream, String>> {
        Box::pin(async move {
            let (worker, files) = (self.0.clone(), KeptFiles::of(&self.0.data_dir));
            let attachment = worker.work.run(move || files.attach(service)).await;
            let attachment = attachment.map_err(|error| format!("cannot attach: {error}"))?;
            let (ours, theirs) = MessageStream::pair(MESSAGES);
            self.spawn("attached client", async move {
                let mut views = worker.consensus.views();
                let removed = async {
                    drop(views.wait_for(|view| !view.services.contains_key(&service)).await);
                };
                let (sender, receiver) = theirs.split();
                let session = tokio::select! {
                    biased;
                    session = attachment.session() => session.map_err(|error| error.to_string()),
                    () = sender.closed() => return,
                    () = removed => Err(String::new()),
                };
                match session {
                    Ok(session) => relay(&worker, SILENCE, session, (sender, receiver)).await,
                    Err(message) => refuse(sender, Ended { code: 1, message }).await,
                }
            });
            Ok(ours)
        })
    }

    fn copy<'a>(
        &'a self,
        service: &'a Service,
        request: ExecRequest,
    ) -> BoxFuture<'a, Result<MessageStream, String>> {
        Box::pin(async move {
            let (worker, runtime) = (self.0.clone(), self.runtime()?);
            let view = worker.consensus.view();
            let fence =
                view.nodes.get(&worker.id).map(|it| view.namespaces.fence_of(service).check(it));
            fence
                .transpose()
                .map_err(|why| format!("the container cannot run on this node: {why}"))?;
            let images = worker.images.clone().ok_or("this node has no images")?;
            let images = images.of_tenant(view.namespaces.tenant(&service.spec.namespace))?;
            let volumes = VolumeDisk {
                volumes: worker.volumes.clone(),
                mounts: worker.mounts.clone(),
                work: worker.work,
            };
            let task = TaskId::from_raw(worker.draw());
            let confinement =
                worker.consensus.view().namespaces.confinement(&service.spec.namespace);
            let (launch, lease) =
                idle::launch(service, task, confinement, Arc::new(images), volumes).await?;
            let (launch, (ours, theirs)) = (Arc::new(launch), MessageStream::pair(MESSAGES));
            let written = request.input.then(|| service.spec.namespace.clone());
            if let Some(namespace) = &written {
                worker.storage.within(namespace, async {}).await?;
            }
            // If the daemon exits first, the next daemon removes the temporary task, because the task is not
            // assigned to this node.
            self.spawn("files of a container", async move {
            let session = async {
                runtime.prepare(launch.clone()).await?;
                runtime.start(launch).await?;
                runtime.exec(task, request).await
            };
            match session.await.map_err(|failure: Failure| failure.to_line()) {
                Ok(session) => {
                    let copy = relay(&worker, SILENCE, session, theirs.split());
                    match &written {
                        Some(namespace) => drop(worker.storage.within(namespace, copy).await),
                        None => copy.await,
                    }
                }
                Err(message) => refuse(theirs.split().0, Ended { code: 1, message }).await,
            }
            // This fails if the task has not started.
            drop(runtime.stop(task, Signal::KILL, Duration::ZERO).await);
            if let Err(error) = runtime.remove(task).await {
                tracing::warn!(task_id = %task, %error, "cannot remove the temporary task of a copy");
            }
            // A failure is harmless, because the logs of unknown tasks are also purged later.
            drop((worker.logs.remove(task).await, lease));
        });
            Ok(ours)
        })
    }
}
