//! The files of one log: those in its ring, and those that the spool holds. Blocking.

use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;
use swarm_model::log_sink::LogKind;
use swarm_model::ordering::OrderBy as _;
use swarm_runtime::logs::{FileForm, LogFile, Spool};

use crate::journal;
use crate::record::Origin;

/// Follows the id in the name of a ring in memory, because its task may also have a ring on the disk.
pub(crate) const IN_MEMORY: &str = "-memory";

/// Looks up a task.
pub(crate) type Origins<'a> = &'a dyn Fn(TaskId) -> Option<Origin>;

/// The start of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) file: u64,
    /// Uncompressed bytes.
    pub(crate) offset: u64,
    /// The number of earlier records in the file.
    pub(crate) records: u64,
}

impl Position {
    pub(crate) fn start_of(file: u64) -> Self {
        Self { file, offset: 0, records: 0 }
    }
}

impl Default for Position {
    fn default() -> Self {
        Self::start_of(1)
    }
}

/// Notices changes of a file or directory with one system call.
#[derive(Debug, Default)]
pub(crate) struct Stamp {
    seen: Option<(SystemTime, u64)>,
    is_settled: bool,
}

impl Stamp {
    /// Reports each change twice, because a further change within one tick of the kernel's clock leaves no trace.
    pub(crate) fn has_changed(&mut self, path: &Path) -> bool {
        let now = fs::metadata(path).and_then(|it| Ok((it.modified()?, it.len()))).ok();
        let was_settled = std::mem::replace(&mut self.is_settled, now == self.seen);
        self.seen = now;
        !(was_settled && self.is_settled)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Source {
    /// The directory of the ring; `None` after its removal.
    pub(crate) dir: Option<PathBuf>,
    /// `None` while the node's replica lacks the task. The lines wait.
    pub(crate) origin: Option<Arc<Origin>>,
    ring: Vec<LogFile>,
    pub(crate) held: Vec<LogFile>,
    /// Of the directory, and of the newest file.
    stamps: [Stamp; 2],
    /// Whether the last scan found a change.
    pub(crate) is_active: bool,
}

impl Source {
    /// The source of a ring that may have been removed.
    pub(crate) fn at(dir: PathBuf) -> Self {
        Self { dir: Some(dir).filter(|it| it.exists()), ..Self::default() }
    }

    /// Lists the ring if it has changed. Returns whether it has dropped a file.
    pub(crate) fn scan(&mut self) -> bool {
        self.is_active = false;
        let Some(dir) = &self.dir else { return false };
        let newest = self.ring.last().map_or(dir, |it| &it.path);
        self.is_active = self.stamps[0].has_changed(dir) | self.stamps[1].has_changed(newest);
        if !self.is_active {
            return false;
        }
        let Ok(mut files) = LogFile::of_ring(dir) else {
            self.stamps = Default::default();
            return false;
        };
        if files.is_empty() && !dir.exists() {
            self.dir = None;
        }
        files.order_by_key(|it| it.sequence);
        let old = std::mem::replace(&mut self.ring, files);
        old.iter().any(|it| !self.has_in_ring(it.sequence))
    }

    pub(crate) fn has_in_ring(&self, file: u64) -> bool {
        self.ring.binary_search_by_key(&file, |it| it.sequence).is_ok()
    }

    /// Finds the origin, and stores it for the time after the task's removal.
    pub(crate) fn identify(&mut self, name: &str, spool: &Spool, origins: Origins<'_>) {
        if let Some(kind) = journal::KINDS.into_iter().find(|it| it.name() == name) {
            self.origin.get_or_insert_with(|| Arc::new(Origin::of(kind)));
            return;
        }
        let (task, path) = (name.trim_end_matches(IN_MEMORY), origin_path(spool, name));
        if self.origin.is_none() {
            self.origin = fs::read(&path).ok().and_then(|it| serde_json::from_slice(&it).ok());
        }
        match task.parse().ok().and_then(origins) {
            Some(new) if self.origin.as_deref() != Some(&new) => {
                fs::write(path, serde_json::to_vec(&new).unwrap_or_default()).ok();
                self.origin = Some(Arc::new(new));
            }
            None if self.origin.is_none() && self.dir.is_none() => {
                self.origin =
                    Some(Arc::new(Origin { task: task.to_owned(), ..Origin::of(LogKind::Tasks) }));
            }
            Some(_) | None => {}
        }
    }

    /// The files from number `first` on. Of several entries for one file, the most complete one comes first.
    pub(crate) fn files(&self, first: u64) -> Vec<&LogFile> {
        let mut all: Vec<_> =
            self.ring.iter().chain(&self.held).filter(|it| it.sequence >= first).collect();
        all.order_by_key(|it| (it.sequence, Reverse((it.form, it.bytes))));
        all
    }

    /// The files that have something after `position`, once each.
    pub(crate) fn pending(&self, position: Position) -> Vec<&LogFile> {
        let mut all = self.files(position.file);
        all.dedup_by_key(|it| it.sequence);
        all.retain(|it| {
            it.sequence > position.file || it.form != FileForm::Plain || it.bytes > position.offset
        });
        all
    }

    /// The position after the newest record. The records before it are not counted.
    pub(crate) fn end(&self) -> Position {
        let end = |it: &LogFile| match it.form {
            FileForm::Plain => Position { offset: it.bytes, ..Position::start_of(it.sequence) },
            FileForm::Packed | FileForm::Lost(_) => Position::start_of(it.sequence + 1),
        };
        self.ring.iter().chain(&self.held).map(end).max().unwrap_or_default()
    }

    /// Makes the spool hold exactly the files from number `first` on. The links also save the files of a
    /// supervisor from before version 0.9.0, which knows no spool.
    pub(crate) fn hold(&mut self, name: &str, spool: &Spool, first: u64) {
        for file in self.ring.iter().filter(|it| it.sequence >= first) {
            if !self.held.iter().any(|it| it.sequence == file.sequence && it.form >= file.form) {
                self.held.extend(spool.link(name, file));
            }
        }
        self.held.order_by_key(|it| (it.sequence, Reverse(it.form)));
        let mut previous = None;
        self.held.retain(|it| {
            let is_needed =
                previous.replace(it.sequence) != Some(it.sequence) && it.sequence >= first;
            is_needed || swarm_file::remove_if_exists(&it.path).is_err()
        });
    }
}

pub(crate) fn origin_path(spool: &Spool, name: &str) -> PathBuf {
    spool.dir.join(format!("{name}.origin"))
}
