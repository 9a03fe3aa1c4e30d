//! The logs of a node with the progress of all sinks, and the periodic scan of their files. Blocking.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use swarm_model::id::{ObjectId, TaskId};
use swarm_model::log_sink::{LogSink, LogSinks};
use swarm_model::units::Timestamp;
use swarm_runtime::logs::{LogStore, Spool};

use crate::progress::Progress;
use crate::source::{IN_MEMORY, Origins, Position, Source, Stamp, origin_path};
use crate::{eviction, journal, reader};

/// Cursors that have moved are stored after this time.
const SAVE_MS: u64 = 30_000;
/// Each file of a sink in the spool has a name that begins with this text and the sink's id.
const SINK: &str = "sink-";

#[derive(Debug)]
pub(crate) struct Buffer {
    /// The directories of rings, each with the suffix for the names of its sources.
    roots: Vec<(PathBuf, &'static str, Stamp)>,
    spool: Spool,
    spool_stamp: Stamp,
    /// The limit that the spool has stored.
    limit: Option<u64>,
    saved_at: Timestamp,
    pub(crate) sources: BTreeMap<String, Source>,
    pub(crate) sinks: BTreeMap<ObjectId, Progress>,
}

pub(crate) fn sink_path(spool: &Spool, sink: ObjectId, suffix: &str) -> PathBuf {
    spool.dir.join(format!("{SINK}{sink}.{suffix}"))
}

impl Buffer {
    pub(crate) fn new(logs: &LogStore) -> Self {
        let (disk, memory) = logs.dirs();
        let roots = [(disk, "")].into_iter().chain(memory.map(|it| (it, IN_MEMORY)));
        let roots = roots.map(|(dir, suffix)| (dir.to_owned(), suffix, Stamp::default())).collect();
        let (spool_stamp, limit, saved_at, sources, sinks) = Default::default();
        Self { roots, spool: Spool::of(disk), spool_stamp, limit, saved_at, sources, sinks }
    }

    /// Finds new lines, stores cursors, releases shipped files, and enforces the limit.
    pub(crate) fn scan(&mut self, sinks: &LogSinks, origins: Origins<'_>, now: Timestamp) {
        let limit = sinks.values().map(|it| it.settings.buffer_bytes).max().unwrap_or_default();
        if self.limit != Some(limit) {
            self.limit = self.spool.set_limit(limit).ok().map(|()| limit);
        }
        let has_changed = self.list().unwrap_or_else(|_unreadable| {
            self.roots.iter_mut().for_each(|it| it.2 = Stamp::default());
            self.spool_stamp = Stamp::default();
            false
        });
        let is_reconfigured = self.configure(sinks, now);
        let is_due = now.as_millis().abs_diff(self.saved_at.as_millis()) >= SAVE_MS;
        let is_quiet = |it: &Source| !it.is_active && it.origin.is_some() && it.dir.is_some();
        let is_idle =
            self.sources.values().all(is_quiet) && self.sinks.values().all(Progress::is_idle);
        if is_idle && !(has_changed || is_reconfigured || is_due) {
            return;
        }
        for (name, source) in &mut self.sources {
            if source.is_active || source.origin.is_none() || is_reconfigured {
                source.identify(name, &self.spool, origins);
            }
        }
        self.sinks.values_mut().for_each(|it| it.follow(&self.sources, now));
        if is_due || self.sinks.values().any(|it| it.has_left_file) {
            self.save(now);
        }
        self.release();
        if has_changed || is_due {
            eviction::trim(&mut self.sources, &self.spool, limit);
        }
    }

    /// Lists the rings, and then the spool. A file enters the spool before it leaves its ring, so none is missed.
    /// Returns whether the spool's use may have changed.
    fn list(&mut self) -> io::Result<bool> {
        for (dir, suffix, stamp) in &mut self.roots {
            if !stamp.has_changed(dir) || !dir.exists() {
                continue;
            }
            for entry in fs::read_dir(dir)?.flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                if name.parse::<TaskId>().is_ok()
                    || journal::KINDS.iter().any(|it| it.name() == name)
                {
                    self.sources.entry(name + *suffix).or_default().dir = Some(entry.path());
                }
            }
        }
        let has_dropped = self.sources.values_mut().fold(false, |any, it| it.scan() | any);
        let has_changed = self.spool_stamp.has_changed(&self.spool.dir) || has_dropped;
        if has_changed {
            let files = self.spool.files()?;
            self.sources.values_mut().for_each(|it| it.held.clear());
            for (name, file) in files {
                // The ring may be newer than the list of rings.
                let dir = self.roots[0].0.join(&name);
                self.sources.entry(name).or_insert_with(|| Source::at(dir)).held.push(file);
            }
        }
        Ok(has_changed)
    }

    /// Returns whether the set of sinks or a selector has changed.
    fn configure(&mut self, sinks: &LogSinks, now: Timestamp) -> bool {
        let mut has_changed = !self.sinks.keys().eq(sinks.keys());
        if has_changed {
            self.sinks.retain(|id, _| sinks.contains_key(id));
            for entry in fs::read_dir(&self.spool.dir).into_iter().flatten().flatten() {
                let name = entry.file_name();
                let id = name.to_str().and_then(|it| {
                    it.strip_prefix(SINK)?.split('.').next()?.parse::<ObjectId>().ok()
                });
                if id.is_some_and(|it| !sinks.contains_key(&it)) {
                    fs::remove_file(entry.path()).ok();
                }
            }
        }
        for (id, sink) in sinks {
            let mut progress = self.sinks.remove(id).unwrap_or_else(|| self.load(*id, sink, now));
            has_changed |= progress.selector != sink.settings.selector;
            progress.selector.clone_from(&sink.settings.selector);
            (progress.status.sink, progress.status.name) = (*id, sink.settings.name.to_string());
            self.sinks.insert(*id, progress);
        }
        has_changed
    }

    /// The stored progress of a sink. Without one, the sink gets the lines since its creation.
    fn load(&self, id: ObjectId, sink: &LogSink, now: Timestamp) -> Progress {
        let stored = swarm_file::read(&sink_path(&self.spool, id, "json")).ok();
        let Some(mut progress) = stored.and_then(|it| serde_json::from_slice::<Progress>(&it).ok())
        else {
            let mut progress = Progress::default();
            for (name, source) in &self.sources {
                progress
                    .advance(name, reader::seek(&source.files(0), sink.meta.created_at.min(now)));
            }
            (progress.has_moved, progress.has_left_file) = (true, true);
            return progress;
        };
        // A power cut can take the end of a log, and the next lines then get the same positions.
        for (name, cursor) in &mut progress.cursors {
            let Some(end) = self.sources.get(name).filter(|it| it.dir.is_some()).map(Source::end)
            else {
                continue;
            };
            if (cursor.position.file, cursor.position.offset) > (end.file, end.offset) {
                cursor.position = Position::start_of(end.file);
            }
        }
        progress
    }

    pub(crate) fn save(&mut self, now: Timestamp) {
        self.saved_at = now;
        for (id, progress) in self.sinks.iter_mut().filter(|it| it.1.has_moved) {
            let text = serde_json::to_vec(progress).unwrap_or_default();
            // On a full disk, shipping goes on. A restart then repeats more lines.
            progress.has_moved =
                swarm_file::write(&sink_path(&self.spool, *id, "json"), &text).is_err();
            progress.has_left_file = false;
        }
    }

    fn release(&mut self) {
        self.sources.retain(|name, source| {
            let cursors = self.sinks.values().filter_map(|it| it.cursors.get(name));
            let slowest = cursors.map(|it| it.position).min().unwrap_or_default();
            let is_done = source.dir.is_none() && source.pending(slowest).is_empty();
            source.hold(name, &self.spool, if is_done { u64::MAX } else { slowest.file });
            if is_done {
                fs::remove_file(origin_path(&self.spool, name)).ok();
            }
            !is_done
        });
    }
}
