//! Measures the volumes, writable layers and output of namespaces on this node. Blocking.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use swarm_agent::data::ledger::{Cleaner, UNMEASURABLE, Usage};
use swarm_file::usage::charged_bytes_in;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::namespace::Namespace;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;
use swarm_runtime::process::{KeptFiles, TaskFiles};
use swarm_runtime::standalone_options::StandaloneOptions;
use swarm_volumes::{Snapshot, SnapshotKind};

use crate::worker::Worker;

/// Measures one namespace. Images are not included.
pub(super) fn namespace(
    worker: &Worker,
    view: &View,
    namespace: &Namespace,
    tasks: &[&Task],
) -> Usage {
    // Tasks share volumes, and each directory counts once.
    let mut sizes: BTreeMap<PathBuf, u64> = BTreeMap::new();
    let mut size = |dir: PathBuf| *sizes.entry(dir).or_insert_with_key(|dir| bytes(dir));
    let own = |id: &ServiceId| view.services.get(id).filter(|it| it.spec.namespace == *namespace);

    let is_own =
        |id: &ObjectId| view.objects.get(id).is_some_and(|it| it.spec.namespace() == namespace);
    let mut volumes: BTreeMap<ObjectId, u64> = BTreeMap::new();
    for (id, dir) in worker.volumes.directories() {
        if is_own(&id) {
            volumes.insert(id, size(dir));
        }
    }
    for snapshot in charged(snapshots(worker, view, namespace)) {
        size(snapshot.path);
    }
    let kept = KeptFiles::of(&worker.data_dir);
    let mut containers = BTreeMap::new();
    for service in kept.list().iter().filter_map(own) {
        containers.insert(service.id, sum(owners(service).map(|id| size(kept.dir(id)))));
    }
    let (mut usage, mut deleted) = (Usage::default(), 0);
    for task in tasks {
        let files = TaskFiles::of(&worker.data_dir, task.id);
        let unnamed = files.deleted_bytes();
        deleted = sum([deleted, unnamed]);
        let of_run = |run| {
            sum([size(TaskFiles::of(&worker.data_dir, run).dir), size(worker.logs.ring(run))])
        };
        let private = [unnamed, sum(runs(task).map(of_run))];
        let state = worker.board.get().and_then(|it| it.status(task.id)).map(|it| it.state);
        if matches!(state, Some(ObservedState::Starting | ObservedState::Running)) {
            let written = task.template.runtime.program().written_volumes();
            let shared =
                written.filter_map(|id| volumes.get(&id)).chain(containers.get(&task.service));
            usage.tasks.insert(task.id, sum(shared.copied().chain(private)));
            usage.cleaners.extend(Cleaner::of(&task.template).map(|it| (task.id, it)));
        }
    }
    Usage { total: sum(sizes.into_values().chain([deleted])), ..usage }
}

fn snapshots(worker: &Worker, view: &View, namespace: &Namespace) -> Vec<Snapshot> {
    let mut ids = worker.volumes.with_snapshots();
    ids.retain(|id| view.objects.get(id).is_some_and(|it| it.spec.namespace() == namespace));
    ids.into_iter().flat_map(|id| worker.volumes.snapshots(Some(id))).collect()
}

/// The size of the data that the namespace's latest restore has replaced.
pub(super) fn free_of_charge(worker: &Worker, view: &View, namespace: &Namespace) -> u64 {
    let all = snapshots(worker, view, namespace);
    let counted = charged(all.clone());
    sum(all
        .iter()
        .filter(|it| it.kind == SnapshotKind::Replaced && !counted.contains(it))
        .map(|it| bytes(&it.path)))
}

/// The snapshots of a namespace that count. Those of administrators' moves and backups are free. A restore must
/// not exceed the quota by itself, so the data that the namespace's latest one has replaced are free too.
fn charged(mut all: Vec<Snapshot>) -> Vec<Snapshot> {
    let replaced = all.iter().filter(|it| it.kind == SnapshotKind::Replaced);
    let latest = replaced.map(|it| it.created_at).max();
    all.retain(|it| match it.kind {
        SnapshotKind::Manual | SnapshotKind::Diverged => true,
        SnapshotKind::Replaced => Some(it.created_at) != latest,
        SnapshotKind::Moved | SnapshotKind::Temporary => false,
    });
    all
}

/// The namespace's tasks on this node, including those that have ended and left their output.
pub(super) fn tasks<'v>(worker: &Worker, view: &'v View, namespace: &Namespace) -> Vec<&'v Task> {
    let is_own = |task: &&Task| {
        view.services.get(&task.service).is_some_and(|it| it.spec.namespace == *namespace)
    };
    let mut ids = worker.logs.tasks();
    ids.extend(view.tasks_on(worker.id).map(|it| it.id));
    ids.iter().filter_map(|id| view.tasks.get(id)).map(AsRef::as_ref).filter(is_own).collect()
}

/// A standalone container, and the containers whose unnamed volumes it keeps from being deleted.
fn owners(service: &Service) -> impl Iterator<Item = ServiceId> {
    let borrowed = StandaloneOptions::of(&service.template).borrowed;
    borrowed.into_iter().map(|it| it.owner).chain([service.id])
}

fn bytes(dir: &Path) -> u64 {
    charged_bytes_in(dir).unwrap_or(UNMEASURABLE)
}

fn sum(sizes: impl IntoIterator<Item = u64>) -> u64 {
    sizes.into_iter().fold(0, u64::saturating_add)
}

/// The ids under which this node keeps the files and the output of a task and of its containers.
pub(super) fn runs(task: &Task) -> impl Iterator<Item = swarm_model::id::TaskId> {
    let guests = task.amendment.as_ref().map_or(0, |it| it.guests.len());
    task.id.relatives().take(task.template.containers().len() + guests).chain([task.id])
}
