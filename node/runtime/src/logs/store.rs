//! The logs of all tasks of a node, in one directory. A task's log is a *ring* of files: the oldest file is
//! removed to make room for a new one.
//!
//! The caller decides which rings are old enough to be removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use swarm_model::id::TaskId;
use swarm_model::units;

use super::line::LogLine;
use super::query::{self, LogQuery};
use super::{ring, spool};
use crate::blocking::Blocking;

/// The name of the store in a data directory.
pub const DIRECTORY: &str = "logs";

/// Why logs cannot be read or removed. Nothing was changed, except that a removal may be incomplete.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory of all rings cannot be used.
    #[error("cannot use log directory {dir}: check that the disk is mounted and writable", dir = dir.display())]
    Open {
        /// The directory.
        dir: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// A ring cannot be read.
    #[error("cannot read logs in {dir}", dir = dir.display())]
    Read {
        /// Its directory.
        dir: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// A ring cannot be removed.
    #[error("cannot remove logs in {dir}", dir = dir.display())]
    Remove {
        /// Its directory.
        dir: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The daemon is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// All rings of this node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogStore {
    dir: Arc<Path>,
    /// Rings of tasks that were started while the disk was not writable.
    memory: Option<Arc<Path>>,
    work: Blocking,
}

impl LogStore {
    /// Uses `dir`, which is created if missing (mode 0700). Blocking.
    ///
    /// # Errors
    /// [`Error::Open`].
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let dir = dir.into();
        match fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir) {
            Ok(()) => Ok(Self { dir: dir.into(), memory: None, work: Blocking::Threads }),
            Err(source) => Err(Error::Open { dir, source }),
        }
    }

    /// Makes the store remove and measure rings on the calling thread. For simulations.
    #[must_use]
    pub fn inline(self) -> Self {
        Self { work: Blocking::Inline, ..self }
    }

    /// Makes the store also look for rings in the in-memory directory `memory`. Such a ring continues the task's
    /// ring on the disk.
    #[must_use]
    pub fn beside(self, memory: &Path) -> Self {
        Self { memory: Some(memory.into()), ..self }
    }

    /// Uses `dir`, which is created with the first ring.
    pub fn at(dir: PathBuf) -> Self {
        Self { dir: dir.into(), memory: None, work: Blocking::Threads }
    }

    /// The directory of the rings on the disk, and that of the rings in memory.
    pub fn dirs(&self) -> (&Path, Option<&Path>) {
        (&self.dir, self.memory.as_deref())
    }

    /// The directory of a task's ring.
    pub fn ring(&self, task: TaskId) -> PathBuf {
        let name = task.to_string();
        let in_memory = self.memory.as_ref().map(|memory| memory.join(&name));
        in_memory.filter(|ring| ring.exists()).unwrap_or_else(|| self.dir.join(name))
    }

    /// The tasks that have a log on the disk. Blocking.
    pub fn tasks(&self) -> BTreeSet<TaskId> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// The lines of a task in the order of writing. If the task has no logs, the stream is empty, unless the query
    /// has `follow` set: the stream then waits for lines. Dropping the stream stops reading.
    pub fn query(
        &self,
        task: TaskId,
        query: LogQuery,
    ) -> BoxStream<'static, Result<LogLine, Error>> {
        let (newest, on_disk) = (self.ring(task), self.dir.join(task.to_string()));
        if newest == on_disk {
            return query::run(newest, query);
        }
        let (so_far, counted) = (LogQuery { follow: false, ..query }, newest.clone());
        let earlier = async move {
            let tail = match query.tail {
                Some(tail) => Some(tail.saturating_sub(query::run(counted, so_far).count().await)),
                None => None,
            };
            query::run(on_disk, LogQuery { tail, ..so_far })
        };
        stream::once(earlier).flatten().chain(query::run(newest, query)).boxed()
    }

    /// Marks the task's log as ended, if the log's writer could not do so. Queries with `follow` stop at this
    /// mark. If marking fails, such a query waits until its client disconnects. Blocking.
    pub(crate) fn mark_end(&self, task: TaskId) {
        ring::mark_end(&self.ring(task)).ok();
    }

    /// Removes a task's ring; a missing one is not an error.
    ///
    /// # Errors
    /// [`Error::Remove`]. The call may be repeated.
    pub async fn remove(&self, task: TaskId) -> Result<(), Error> {
        let dir = self.ring(task);
        let removed = move || {
            spool::rescue(&dir, u64::MAX);
            match fs::remove_dir_all(&dir) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    Err(Error::Remove { dir, source })
                }
                _ => Ok(()),
            }
        };
        self.work.run(removed).await
    }

    /// The size of every ring on the disk. Rings in memory are not included.
    ///
    /// # Errors
    /// [`Error::Read`].
    pub async fn usage(&self) -> Result<BTreeMap<TaskId, units::Bytes>, Error> {
        let dir = Arc::clone(&self.dir);
        let read =
            move || usage(&dir).map_err(|source| Error::Read { dir: dir.to_path_buf(), source });
        self.work.run(read).await
    }
}

fn usage(dir: &Path) -> io::Result<BTreeMap<TaskId, units::Bytes>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Some(task) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        let mut bytes = 0;
        for file in fs::read_dir(entry.path())? {
            // Files appear and disappear while rings rotate.
            bytes += file?.metadata().map_or(0, |metadata| metadata.len());
        }
        found.insert(task, units::Bytes(bytes));
    }
    Ok(found)
}

/// Runs `work` on tokio's blocking thread pool.
pub(super) async fn blocking<T, F>(work: F) -> Result<T, Error>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, Error> + Send + 'static,
{
    tokio::task::spawn_blocking(work).await.unwrap_or(Err(Error::ShuttingDown))
}
