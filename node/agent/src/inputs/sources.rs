//! Reads the sources of one task from this node's replica and secrets, and gets its images.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_distribution::image_provider::{Image, ImageProvider, Progress};
use swarm_distribution::pull_policy::{pull_policy, pull_policy_of};
use swarm_model::catalog::{Catalog, Value};
use swarm_model::id::TaskId;
use swarm_model::inputs::{InputsSpec, PullPolicy, SourceSpec};
use swarm_model::meta::Version;
use swarm_model::view::View;
use swarm_net::late::Late;
use swarm_net::views::Views;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use tokio::sync::watch;
use tokio::time::timeout;

use super::values::Tables;
use crate::record::Record;
use crate::secrets::Secrets;

/// How long the replica may lag behind an assignment, or the reverse.
const REPLICATION: Duration = Duration::from_secs(2);

/// Maximum size of all sources of a task.
const BYTES_MAX: usize = 64 << 20;

/// The sources of one task.
#[derive(Debug, Clone)]
pub(crate) struct Sources {
    pub(crate) task: TaskId,
    pub(crate) spec: Arc<InputsSpec>,
    pub(crate) catalog: Late<Catalog>,
    pub(crate) views: Views,
    pub(crate) records: watch::Receiver<Arc<Record>>,
    pub(crate) secrets: Secrets,
}

impl Sources {
    /// Changes whenever the task or a resource among its sources does.
    pub(super) fn stamp(&self) -> Vec<Option<Version>> {
        let view = self.views.peek();
        let Some(task) = view.tasks.get(&self.task) else { return Vec::new() };
        let Some(service) = view.services.get(&task.service).map(|it| &it.spec) else {
            return Vec::new();
        };
        let keys = self.spec.sources().into_iter().map(|it| it.key(&service.namespace));
        let keys = keys.chain(service.owner.resource.as_deref().cloned());
        let mut stamp: Vec<_> =
            keys.map(|key| view.resources.get(&key).map(|it| it.meta.version)).collect();
        stamp.extend(
            self.records
                .borrow()
                .assignment
                .configs
                .values()
                .copied()
                .chain([task.meta.version])
                .map(Some),
        );
        stamp
    }

    /// Waits until the replica or the assignment changes.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.views.changed() => {}
            Ok(()) = self.records.changed() => {}
            else => std::future::pending().await,
        }
    }

    /// The replica, and the assignment that names the same versions of the secrets.
    async fn agreed(&self) -> (Arc<View>, Arc<Record>) {
        let mut own = self.clone();
        let agree = async {
            loop {
                let (view, record) = (own.views.newest(), own.records.borrow_and_update().clone());
                let sent = &record.assignment.configs;
                let secrets = view
                    .tasks
                    .get(&own.task)
                    .filter(|it| it.node.is_some())
                    .map(|it| view.input_secrets(it));
                if secrets.is_some_and(|all| {
                    all.iter().all(|it| sent.get(&it.id) == Some(&it.meta.version))
                }) {
                    return (view, record);
                }
                own.changed().await;
            }
        };
        // A node without a leader uses what it has.
        let agreed = timeout(REPLICATION, agree).await;
        agreed.unwrap_or_else(|_late| (self.views.peek(), self.records.borrow().clone()))
    }

    /// The tables of those `sources` that exist.
    pub(super) async fn read(
        &self,
        sources: BTreeSet<&SourceSpec>,
        for_files: bool,
    ) -> Result<Tables, String> {
        let (mut tables, mut bytes) = (Tables::new(), 0);
        if sources.is_empty() {
            return Ok(tables);
        }
        let (view, record) = self.agreed().await;
        let task = view.tasks.get(&self.task).filter(|it| view.services.contains_key(&it.service));
        // A source without a name is an overview, for which no task waits.
        if task.is_none() && sources.iter().all(|it| it.name.is_empty()) {
            return Ok(tables);
        }
        let task = task.ok_or("the task has not reached this node's replica")?;
        let catalog = *self.catalog.get().ok_or("this node is still starting")?;
        for source in sources {
            let Some(table) = catalog(&view, task, source) else { continue };
            let mut opened = BTreeMap::new();
            for (key, value) in table {
                let value = match value {
                    Value::File(_) if !for_files => continue,
                    Value::Plain(bytes) | Value::File(bytes) => Bytes::from(bytes),
                    Value::Secret(id) => {
                        let late =
                            || format!("{} {} has not reached this node", source.kind, source.name);
                        let version = *record.assignment.configs.get(&id).ok_or_else(late)?;
                        Bytes::copy_from_slice(self.secrets.read((id, version)).await?.as_slice())
                    }
                };
                bytes += 128 + key.len() + value.len();
                if bytes > BYTES_MAX {
                    return Err("its sources have more than 64 MiB".to_owned());
                }
                opened.insert(key, value);
            }
            tables.insert(source.clone(), opened);
        }
        Ok(tables)
    }
}

/// Provides images by the policies and with the logins of a task. Such a task waits for an image that is missing.
#[derive(Debug)]
pub(crate) struct TaskImages(pub(crate) Sources, pub(crate) Arc<dyn ImageProvider>);

impl ImageProvider for TaskImages {
    fn provide(
        &self,
        image: String,
        progress: Progress,
    ) -> BoxFuture<'static, Result<Image, Hindrance>> {
        let (sources, images) = (self.0.clone(), self.1.clone());
        let record = sources.records.borrow().clone();
        let replaced = record.new_images().into_iter().find(|(_, it)| *it == image);
        let policy =
            match replaced.map(|(name, _)| pull_policy_of(&record.assignment.template, &name)) {
                // The digest may be the user's own.
                Some(PullPolicy::Always) if image.contains('@') => PullPolicy::Missing,
                Some(policy) => policy,
                None => pull_policy(&record.assignment.template, &image),
            };
        async move {
            let tables = sources.read(sources.spec.logins.iter().collect(), false).await;
            let tables = tables.map_err(|why| Hindrance::Waits(Awaited::Node, why))?;
            let texts = tables.values().flat_map(BTreeMap::values);
            let logins: Vec<String> =
                texts.map(|it| String::from_utf8_lossy(it).into_owned()).collect();
            images.provide_by(image, policy, logins, progress).await
        }
        .boxed()
    }

    fn find(&self, image: String) -> BoxFuture<'static, Result<Image, String>> {
        self.1.find(image)
    }

    fn suspect(&self, layers: Vec<PathBuf>) {
        self.1.suspect(layers);
    }
}
