//! Keeps the file systems of volumes mounted while tasks of this node use them.
//!
//! The mounts outlive the daemon, as the tasks do. They are outside of the data directory, so nothing that empties
//! or measures that directory reaches the files of a server.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_model::file_system::FileSystem;
use swarm_model::id::ObjectId;
use swarm_model::view::View;
use swarm_net::views::Views;
use swarm_runtime::blocking::Blocking;
use swarm_volumes::mount_points::directory;
use swarm_volumes::{MountError, mount, source, unmount};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

/// How long a task waits for a mount before it reports the wait. The attempt goes on.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause between two attempts to remove a mount that no known task uses.
const PAUSE: Duration = Duration::from_secs(1);

/// The mount point of one volume. It is locked while a thread changes it.
type Point = Arc<tokio::sync::Mutex<()>>;

/// The mounted volumes of one node.
#[derive(Debug)]
pub struct VolumeMounts {
    dir: PathBuf,
    points: Mutex<BTreeMap<ObjectId, Point>>,
    added: Notify,
}

/// Keeps a volume mounted for a task that the node's replica may not know yet.
#[derive(Debug)]
pub(crate) struct Mounted {
    pub(crate) path: PathBuf,
    _point: Point,
}

impl VolumeMounts {
    /// The mounts of the node in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self { dir: directory(data_dir), points: Mutex::default(), added: Notify::new() }
    }

    fn points(&self) -> MutexGuard<'_, BTreeMap<ObjectId, Point>> {
        self.points.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The mount point of the volume `id`.
    pub(crate) fn path(&self, id: ObjectId) -> PathBuf {
        self.dir.join(id.to_string())
    }

    /// Mounts `file_system` for the volume `id`, unless it is mounted.
    ///
    /// # Errors
    /// When the mount fails, or takes long.
    pub(crate) async fn provide(
        &self,
        id: ObjectId,
        file_system: &FileSystem,
    ) -> Result<Mounted, MountError> {
        let point = self.points().entry(id).or_default().clone();
        self.added.notify_one();
        let path = self.path(id);
        let (wanted, at) = (file_system.clone(), path.clone());
        let silent =
            || format!("cannot mount {} yet: the server does not answer", source(file_system));
        let done = change(&point, move || mount(&wanted, &at)).await;
        done.ok_or_else(|| MountError::Unreachable(silent()))??;
        Ok(Mounted { path, _point: point })
    }

    /// Unmounts the volume `id`, unless a task is about to start with it.
    async fn release(&self, id: ObjectId) {
        let idle = |point: &&Point| Arc::strong_count(point) == 1;
        let Some(point) = self.points().get(&id).filter(idle).cloned() else { return };
        let (at, held) = (self.path(id), Arc::downgrade(&point));
        // The table, this function and the lock are three owners. A task may have come since the first check.
        let done = change(&point, move || (held.strong_count() <= 3).then(|| unmount(&at))).await;
        drop(point);
        let Some(Some(result)) = done else { return };
        if let Err(error) = result {
            tracing::warn!(volume_id = %id, %error, "cannot unmount a volume");
        }
        self.points().retain(|it, point| *it != id || !idle(&&*point));
    }
}

/// Runs `work` with the lock of `point`; `None` if it has not ended in time. It gets a thread of its own, because
/// the daemon's exit waits for the threads of the pool.
async fn change<T: Send + 'static>(
    point: &Point,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let attempt = async {
        let (lock, (done, result)) = (point.clone().lock_owned().await, oneshot::channel());
        let thread = std::thread::Builder::new().name("volume-mount".to_owned());
        let run = move || {
            let outcome = work();
            drop(lock);
            done.send(outcome).ok();
        };
        thread.spawn(run).ok()?;
        result.await.ok()
    };
    timeout(PATIENCE, attempt).await.ok().flatten()
}

fn listed(dir: &Path) -> Vec<ObjectId> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Unmounts each volume that `is_used` no longer finds in the replica. Runs until the daemon exits.
pub async fn run(
    mounts: &VolumeMounts,
    work: Blocking,
    mut views: Views,
    is_used: impl Fn(&View, ObjectId) -> bool,
) {
    let dir = mounts.dir.clone();
    for id in work.run(move || listed(&dir)).await {
        mounts.points().entry(id).or_default();
    }
    loop {
        let mut unused = Vec::from_iter(mounts.points().keys().copied());
        if unused.is_empty() {
            mounts.added.notified().await;
            continue;
        }
        let view = views.newest();
        unused.retain(|id| !is_used(&view, *id));
        drop(view);
        for id in &unused {
            mounts.release(*id).await;
        }
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = mounts.added.notified() => {}
            () = tokio::time::sleep(PAUSE), if !unused.is_empty() => {}
        }
    }
}

/// Unmounts all volumes of a node that is no longer a member.
pub async fn clean_up(data_dir: &Path) {
    let mounts = VolumeMounts::new(data_dir);
    for id in listed(&mounts.dir) {
        mounts.points().entry(id).or_default();
        mounts.release(id).await;
    }
    std::fs::remove_dir(&mounts.dir).ok();
}
