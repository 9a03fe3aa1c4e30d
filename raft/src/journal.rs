//! The journal: the view of each recent revision, for readers that must not skip one. Views share what has not
//! changed. A node keeps only the newest view until the cluster has resources or the journal has a reader.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_model::meta::Revision;
use swarm_model::view::View;
use tokio::time::Instant;

/// A generous estimate of what a view does not share with the next one, besides the content of its command.
const VIEW_BYTES: usize = 16 << 10;
/// The same for a change of a service, which touches many indexes.
const SERVICE_VIEW_BYTES: usize = 48 << 10;
const BYTES_MAX: usize = 20 << 20;
/// The limit before the first read. It serves a client that comes from another node.
const UNREAD_BYTES_MAX: usize = 4 << 20;
/// The first change after this time drops a view that was replaced.
const KEPT: Duration = Duration::from_secs(120);

/// The views of consecutive revisions. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Journal(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    all: VecDeque<Entry>,
    bytes: usize,
    has_reader: bool,
}

#[derive(Debug)]
struct Entry {
    view: Arc<View>,
    bytes: usize,
    at: Instant,
}

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The view at `revision`; `None` if it was dropped, or is not applied yet.
    pub fn at(&self, revision: Revision) -> Option<Arc<View>> {
        let mut entries = self.lock();
        entries.has_reader = true;
        let offset = revision.0.checked_sub(entries.all.front()?.view.revision.0)?;
        Some(entries.all.get(usize::try_from(offset).ok()?)?.view.clone())
    }

    /// Adds the view after a command of `command_bytes`, if anybody may ask for it.
    pub(crate) fn applied(&self, view: &View, command_bytes: usize) {
        let mut entries = self.lock();
        let limit = match (entries.has_reader, view.resources.all().is_empty()) {
            (true, _) => BYTES_MAX,
            (false, false) => UNREAD_BYTES_MAX,
            (false, true) => return,
        };
        let follows = |it: &Entry| it.view.revision.0 + 1 == view.revision.0;
        let limit = if entries.all.back().is_some_and(follows) { limit } else { 0 };
        let is_small = entries.all.back().is_some_and(|it| it.view.services.ptr_eq(&view.services));
        let bytes = if is_small { VIEW_BYTES } else { SERVICE_VIEW_BYTES };
        entries.push(Arc::new(view.clone()), bytes + command_bytes, limit);
    }

    /// Drops the newest view before the next one is made, if it would be dropped afterwards.
    pub(crate) fn withdraw(&self) {
        let mut entries = self.lock();
        if !entries.has_reader
            && entries.all.back().is_some_and(|it| it.view.resources.all().is_empty())
        {
            entries.all.clear();
            entries.bytes = 0;
        }
    }

    /// Starts again at a published view, unless the journal has led up to it.
    pub(crate) fn published(&self, view: &Arc<View>) {
        let mut entries = self.lock();
        match entries.all.back_mut().filter(|it| it.view.revision == view.revision) {
            Some(newest) => newest.view = view.clone(),
            None => entries.push(view.clone(), VIEW_BYTES, 0),
        }
    }
}

impl Entries {
    fn push(&mut self, view: Arc<View>, bytes: usize, limit: usize) {
        let at = Instant::now();
        self.all.push_back(Entry { view, bytes, at });
        self.bytes += bytes;
        while self.all.get(1).is_some_and(|next| self.bytes > limit || at - next.at > KEPT) {
            self.bytes -= self.all.pop_front().map_or(0, |it| it.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_has_consecutive_views_within_its_limit_once_it_is_read() {
        let journal = Journal::default();
        let apply = |revision, bytes| {
            let view = Arc::new(View { revision: Revision(revision), ..View::default() });
            journal.applied(&view, bytes);
            journal.published(&view);
        };
        apply(1, 0);
        let half = BYTES_MAX / 2;
        for (revision, bytes, oldest) in
            [(2, 0, 2), (3, half, 2), (4, 0, 2), (5, half, 4), (7, 0, 7)]
        {
            apply(revision, bytes);
            let kept = (0..9).filter_map(|it| Some(journal.at(Revision(it))?.revision.0));
            assert_eq!(Vec::from_iter(kept), Vec::from_iter(oldest..=revision));
        }
    }
}
