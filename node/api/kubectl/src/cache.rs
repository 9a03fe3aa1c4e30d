//! The feeds of all callers that see the same objects. One task takes them through every revision, and wakes only
//! the watches of the feeds that have changed. Unused feeds are dropped, and the task ends after the last one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use http::StatusCode;
use swarm_model::meta::Revision;
use swarm_model::view::View;
use swarm_native::{Reading, Replica};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use crate::feed::{Feed, Renderer};
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::source::{self, Source};

/// An unused feed is kept for at least this long, and at most twice as long.
const SWEEP: Duration = Duration::from_secs(60);
/// A change is kept for this many sweeps.
const SWEEPS_KEPT: usize = 5;
/// The limit for the changes of all feeds together. The feed with the most gives way.
const CHANGES_BYTES_MAX: usize = 16 << 20;
const BORDERS_MAX: usize = 32;

struct Cache {
    replica: Replica,
    state: Mutex<State>,
}

struct State {
    /// The view that all feeds show.
    view: Arc<View>,
    /// By kind and namespace.
    feeds: BTreeMap<String, BTreeMap<String, Entry>>,
    bytes: usize,
}

pub(crate) struct Entry {
    pub(crate) feed: Feed,
    /// Recent revisions that a client got as a whole: of lists, bookmarks and the ends of watches.
    borders: VecDeque<u64>,
    changed: watch::Sender<()>,
    was_used: bool,
}

/// Keeps a feed alive.
pub(crate) struct Subscription {
    cache: Arc<Cache>,
    kind: String,
    namespace: String,
    changed: watch::Receiver<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Entry {
    pub(crate) fn mark_border(&mut self, revision: u64) {
        if !self.is_border(revision) {
            self.borders.truncate(BORDERS_MAX);
            self.borders.push_front(revision);
        }
    }

    pub(crate) fn is_border(&self, revision: u64) -> bool {
        self.borders.contains(&revision)
    }
}

impl Subscription {
    /// The feed of a collection, as new as the replica. It reaches back to the revision `since`, if possible.
    ///
    /// # Errors
    /// When the cluster changes faster than a new feed catches up.
    pub(crate) async fn open(
        node: &Node,
        target: &Target,
        since: Option<u64>,
    ) -> Result<Self, Error> {
        let (cache, kind, namespace) =
            (Cache::of(node), target.resource.kind(), &*target.namespace);
        cache.catch_up().await;
        let subscribe = |entry: &mut Entry| {
            entry.was_used = true;
            let (kind, namespace) = (kind.to_owned(), namespace.to_owned());
            Self { cache: cache.clone(), kind, namespace, changed: entry.changed.subscribe() }
        };
        let known = lock(&cache.state).entry(kind, namespace).map(subscribe);
        let reaches = |since| known.as_ref()?.read(|it, _| it.feed.since(since).map(drop));
        // With the revision before, a watch can repeat a revision in which it may have been interrupted.
        let past = since.filter(|it| reaches(*it).is_none());
        let past = past.and_then(|it| cache.at(it.saturating_sub(1)).or_else(|| cache.at(it)));
        let mut reading = match (past, known) {
            (Some(past), _) => past,
            (None, Some(known)) => return Ok(known),
            (None, None) => cache.replica.applied().migrated(),
        };
        let mut feed = Feed::new(&reading, kind, namespace).await;
        loop {
            let revision = reading.view().revision;
            {
                let mut state = lock(&cache.state);
                while state.view.revision < revision {
                    state.step(&cache);
                }
                if state.view.revision == revision {
                    return Ok(subscribe(state.add(kind, namespace, feed)));
                }
            }
            let busy =
                || Error::new(StatusCode::TOO_MANY_REQUESTS, "the node is catching up: try again");
            let next = cache.at(revision.0 + 1).ok_or_else(busy)?;
            for source in source::outdated(reading.view(), next.view(), &|it| it == kind) {
                if source.yields(kind) && ["", source.namespace()].contains(&namespace) {
                    feed.refresh(&mut Renderer::new(&next), &source);
                }
            }
            reading = next;
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Reads the feed and the view that it shows; `None` also if the feed has missed a revision.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&mut Entry, &Arc<View>) -> Option<T>,
    ) -> Option<T> {
        let State { view, feeds, .. } = &mut *lock(&self.cache.state);
        self.changed.has_changed().ok()?;
        read(feeds.get_mut(&self.kind)?.get_mut(&self.namespace)?, view)
    }

    /// Waits until the feed may have changed; false if it was dropped.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub(crate) async fn changed(&mut self) -> bool {
        self.changed.changed().await.is_ok()
    }
}

impl Cache {
    fn of(node: &Node) -> Arc<Self> {
        let slot: Arc<Mutex<Weak<Self>>> = node.0.replica().cache();
        let mut weak = lock(&slot);
        weak.upgrade().unwrap_or_else(|| {
            let replica = node.0.replica().detached();
            // The first read makes the node keep its views.
            drop(replica.at(Revision(0)));
            let view = replica.applied().migrated().view().clone();
            let state = Mutex::new(State { view, feeds: BTreeMap::new(), bytes: 0 });
            let cache = Arc::new(Self { replica, state });
            *weak = Arc::downgrade(&cache);
            node.0.spawn("feeds of kubectl", cache.clone().run(slot.clone()).boxed());
            cache
        })
    }

    fn at(&self, revision: u64) -> Option<Reading> {
        Some(self.replica.at(Revision(revision))?.migrated())
    }

    fn revision(&self) -> Revision {
        lock(&self.state).view.revision
    }

    async fn catch_up(&self) {
        let (goal, mut began) = (self.replica.applied().view().revision, Instant::now());
        loop {
            match &mut *lock(&self.state) {
                state if state.view.revision < goal => state.step(self),
                _ => return,
            }
            if began.elapsed() > Duration::from_millis(2) {
                yield_now().await;
                began = Instant::now();
            }
        }
    }

    async fn run(self: Arc<Self>, slot: Arc<Mutex<Weak<Self>>>) {
        let (mut due, mut swept) = (Instant::now() + SWEEP, [0; SWEEPS_KEPT]);
        while timeout_at(due, self.replica.wait(self.revision())).await.unwrap_or(true) {
            self.catch_up().await;
            if Instant::now() < due {
                continue;
            }
            let (mut weak, mut state) = (lock(&slot), lock(&self.state));
            state.sweep(swept[0]);
            (due, swept[0]) = (Instant::now() + SWEEP, state.view.revision.0);
            swept.rotate_left(1);
            if state.feeds.is_empty() && Arc::strong_count(&self) == 1 {
                *weak = Weak::new();
                return;
            }
        }
        lock(&self.state).feeds.clear();
    }
}

impl State {
    fn entry(&mut self, kind: &str, namespace: &str) -> Option<&mut Entry> {
        self.feeds.get_mut(kind)?.get_mut(namespace)
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Feed> {
        self.feeds.values_mut().flat_map(BTreeMap::values_mut).map(|it| &mut it.feed)
    }

    fn add(&mut self, kind: &str, namespace: &str, feed: Feed) -> &mut Entry {
        use std::collections::btree_map::Entry::{Occupied, Vacant};
        self.bytes += feed.bytes();
        match self.feeds.entry(kind.to_owned()).or_default().entry(namespace.to_owned()) {
            Occupied(mut known) => {
                known.get_mut().feed.prepend(feed);
                known.into_mut()
            }
            Vacant(free) => free.insert(Entry {
                feed,
                borders: VecDeque::new(),
                changed: watch::Sender::new(()),
                was_used: true,
            }),
        }
    }

    /// Takes all feeds to the next revision. If the node no longer has it, they are dropped.
    fn step(&mut self, cache: &Cache) {
        let Some(next) = cache.at(self.view.revision.0 + 1) else {
            self.feeds.clear();
            self.view = cache.replica.applied().migrated().view().clone();
            return;
        };
        let (old, mut renderer) =
            (std::mem::replace(&mut self.view, next.view().clone()), Renderer::new(&next));
        for source in source::outdated(&old, next.view(), &|kind| self.feeds.contains_key(kind)) {
            let own = Some(source.namespace()).filter(|it| !it.is_empty());
            for (kind, namespace) in source.kinds().flat_map(|it| [(it, Some("")), (it, own)]) {
                let Some(entry) = namespace.and_then(|it| self.entry(kind, it)) else { continue };
                let before = entry.feed.bytes();
                entry.feed.refresh(&mut renderer, &source);
                let growth = entry.feed.bytes() - before;
                entry.changed.send_if_modified(|()| growth > 0);
                self.bytes += growth;
            }
            if let Source::Resource(key) = &source
                && key.kind == "CustomResourceDefinition"
            {
                self.feeds
                    .get(&key.name)
                    .into_iter()
                    .flatten()
                    .for_each(|it| it.1.changed.send_replace(()));
            }
        }
        if self.bytes > CHANGES_BYTES_MAX {
            if let Some(feed) = self.all().max_by_key(|it| it.bytes()) {
                let goal = feed.bytes() / 4 * 3;
                while feed.bytes() > goal && feed.forget_one(next.view().revision.0) {}
            }
            self.bytes = self.all().map(|it| it.bytes()).sum();
        }
    }

    /// Drops the unused feeds, and the changes before `revision`.
    fn sweep(&mut self, revision: u64) {
        self.feeds.retain(|_, of_kind| {
            of_kind.retain(|_, entry| {
                while entry.feed.forget_one(revision) {}
                let is_held = entry.changed.receiver_count() > 0;
                std::mem::replace(&mut entry.was_used, is_held) || is_held
            });
            !of_kind.is_empty()
        });
        self.bytes = self.all().map(|it| it.bytes()).sum();
    }
}
