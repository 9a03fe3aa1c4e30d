//! Shows the logs of a node's pods in `/var/log`, while a pod mounts that directory to collect them.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_model::catalog::Value;
use swarm_model::container::ContainerSpec;
use swarm_model::id::NodeId;
use swarm_model::inputs::SourceSpec;
use swarm_model::mount::MountSource;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_runtime::logs::{DIRECTORY, LogStore, PodLinks, PodLog};
use swarm_runtime::{Launch, Mount, Propagation, Source};
use tokio::time::sleep;

use super::Inputs;
use crate::container::{Order, is_unconfined};

const ROOT: &str = "/var/log";
/// The time between two searches for new files.
const POLL: Duration = Duration::from_secs(1);
/// One thread at a time changes the links.
static TURN: Mutex<()> = Mutex::new(());

fn mounts_logs(spec: &ContainerSpec) -> bool {
    spec.program.mounts.iter().any(|mount| {
        let MountSource::Bind(bind) = &mount.source else { return false };
        let rest = Path::new(&bind.path).strip_prefix(ROOT).ok().and_then(Path::to_str);
        matches!(rest, Some("" | "pods" | "containers"))
    })
}

/// Whether a pod or a container gets the logs. They are those of all namespaces, so it must be unconfined.
pub(crate) fn is_collector(order: &Order) -> bool {
    is_unconfined(order.confinement.as_ref()) && mounts_logs(&order.spec)
}

/// Gives a container the targets of the links.
pub(crate) fn mount(store: PathBuf, launch: &mut Launch) {
    let target = store.to_string_lossy().into_owned();
    let source = Source::Bind {
        path: store,
        subpath: None,
        read_only: true,
        propagation: Propagation::Private,
    };
    if let Some(container) =
        launch.container.as_mut().filter(|it| it.mounts.iter().all(|it| it.target != target))
    {
        container.mounts.push(Mount { target, source });
    }
}

impl Inputs {
    fn store(&self) -> PathBuf {
        let store = self.data_dir.join(DIRECTORY);
        std::path::absolute(&store).unwrap_or(store)
    }

    /// Creates the directories that a collector mounts, and returns the directory for [`mount`].
    pub(crate) async fn prepare_logs(&self) -> PathBuf {
        // `show_logs` reports the failure.
        self.work.run(|| PodLinks::prepare(Path::new(ROOT))).await.ok();
        self.store()
    }

    /// Keeps the links current.
    pub(crate) async fn show_logs(&self) -> Infallible {
        let (mut shown, mut has_failed, alive) = (None, false, Arc::new(()));
        loop {
            // The view indexes only the tasks that have not ended. The sandbox of each pod has a log.
            let store = LogStore::at(self.store());
            let tasks = self.work.run(move || store.tasks()).await;
            let logs = {
                let view = self.sources.views.peek();
                Vec::from_iter(
                    tasks
                        .iter()
                        .filter_map(|it| self.logs_of(&view, view.tasks.get(it)?))
                        .flatten(),
                )
            };
            let (store, before, alive) = (self.store(), shown.take(), Arc::downgrade(&alive));
            let update = move || {
                let links = PodLinks::of(&store, &logs);
                let _turn = TURN.lock();
                // The job outlives a cancelled loop, and must not undo `hide_logs`.
                if alive.strong_count() > 0 && before.as_ref() != Some(&links) {
                    links.write(Path::new(ROOT))?;
                }
                Ok::<_, std::io::Error>(links)
            };
            match self.work.run(update).await {
                Ok(links) => shown = Some(links),
                Err(error) if !has_failed => {
                    tracing::warn!(%error, "cannot link the logs of pods into /var/log")
                }
                Err(_again) => {}
            }
            has_failed = shown.is_none();
            sleep(POLL).await;
        }
    }

    /// Removes the links after the end of this pod, unless another one mounts them.
    pub(crate) async fn hide_logs(&self, node: NodeId) {
        let view = self.sources.views.peek();
        let is_other = |task: &Task| {
            let is_allowed = |it: &Service| {
                is_unconfined(view.namespaces.confinement(&it.spec.namespace).as_ref())
            };
            task.id != self.sources.task
                && task.is_active()
                && task.template.inputs().is_some()
                && task.template.runtime.container().is_some_and(mounts_logs)
                && view.services.get(&task.service).is_some_and(|it| is_allowed(it))
        };
        if view.tasks_on(node).all(|it| !is_other(it)) {
            let none = PodLinks::of(&self.store(), &[]);
            let remove = move || {
                let _turn = TURN.lock();
                none.write(Path::new(ROOT))
            };
            // Links that stay lead nowhere once their logs are removed.
            self.work.run(remove).await.ok();
        }
    }

    fn logs_of(&self, view: &View, task: &Task) -> Option<Vec<PodLog>> {
        let owner = view.services.get(&task.service)?.spec.owner.resource.as_deref()?;
        let catalog = self.sources.catalog.get()?;
        let field = |name: &str| {
            let source = SourceSpec { kind: "Field".to_owned(), name: name.to_owned() };
            let Value::Plain(bytes) = catalog(view, task, &source)?.remove("")? else {
                return None;
            };
            String::from_utf8(bytes).ok()
        };
        let pod = if owner.kind == "Pod" { owner.name.clone() } else { field("metadata.name")? };
        let uid = field("metadata.uid")?;
        let logs = (0..).zip(&task.status.containers).map(|(position, container)| PodLog {
            namespace: owner.namespace.clone(),
            pod: pod.clone(),
            uid: uid.clone(),
            container: container.name.clone(),
            ring: task.id.container(position),
        });
        Some(logs.collect())
    }
}
