//! Reads chunks in several threads before they are needed, so that a restore does not wait for each round trip.
//!
//! Each request is sent once. A chunk that does not arrive intact is left to the reader, which retries, looks
//! for other copies and names the damage.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::thread::{Builder, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use crate::backend::READ_MAX;
use crate::control::{CancelGuard, Control};
use crate::crypto::Id;
use crate::pack::{self, Blob};
use crate::store::Store;

/// The bytes, and the steps, at which a batch is complete.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_STEPS: usize = 2000;
/// The most batches under way.
const WINDOW_MAX: usize = 12;
/// A request that takes longer halves the window. On a slow link, many requests at once would all time out.
const SLOW: Duration = Duration::from_secs(2);
/// Chunks share a request if they begin in the same span, and if the gap exceeds their lengths by at most so much.
const GAP: u64 = 4 << 10;
const SPAN: u64 = 4 << 20;
/// The bytes of used chunks that stay in memory, for files with equal content.
const RECENT_BYTES: usize = 4 << 20;
/// The memory that a chunk takes besides its content.
const ENTRY_BYTES: usize = 200;
/// The history for decompression that any chunk gets. Each thread may need so much memory.
const HISTORY: u32 = 1 << 20;

struct Batch<T> {
    steps: Vec<T>,
    /// The memory that the steps and their chunks take.
    bytes: usize,
    /// The chunks that later batches do not count on.
    expired: Vec<Id>,
}

impl<T> Batch<T> {
    fn new() -> Self {
        Self { steps: Vec::new(), bytes: 0, expired: Vec::new() }
    }
}

/// The chunks that were ordered last.
#[derive(Default)]
struct Recent {
    ids: BTreeSet<Id>,
    sizes: VecDeque<(Id, usize)>,
    bytes: usize,
}

impl Recent {
    /// Returns whether the chunk is new.
    fn insert(&mut self, id: Id, bytes: usize) -> bool {
        let is_new = self.ids.insert(id);
        if is_new {
            self.sizes.push_back((id, bytes));
            self.bytes += bytes;
        }
        is_new
    }

    /// Forgets the oldest chunk, if there are too many.
    fn expire(&mut self) -> Option<Id> {
        let (id, bytes) = (self.bytes > RECENT_BYTES).then(|| self.sizes.pop_front())??;
        self.bytes -= bytes;
        self.ids.take(&id)
    }
}

#[derive(Default)]
struct Fetched {
    chunks: Vec<(Id, Vec<u8>)>,
    /// Whether all chunks have arrived in good time.
    is_brisk: bool,
}

/// A queue of steps, which leave it in their order and with their chunks.
pub(crate) struct Prefetch<'scope, 'env, T> {
    scope: &'scope Scope<'scope, 'env>,
    store: &'env Store,
    open: Batch<T>,
    /// The chunks of the open batch, by pack and offset.
    wanted: BTreeMap<(Id, u32), Blob>,
    started: VecDeque<(Batch<T>, Option<ScopedJoinHandle<'scope, Fetched>>)>,
    /// The number of batches that may be under way.
    window: usize,
    recent: Recent,
    /// Verified contents, and those among them that only the present steps may use.
    chunks: BTreeMap<Id, Vec<u8>>,
    expired: Vec<Id>,
    /// Ends the threads when the queue is dropped.
    control: Control,
    _guard: CancelGuard,
}

impl<'scope, 'env, T> Prefetch<'scope, 'env, T> {
    pub(crate) fn new(scope: &'scope Scope<'scope, 'env>, store: &'env Store) -> Self {
        let control = Control::default();
        Self {
            scope,
            store,
            open: Batch::new(),
            wanted: BTreeMap::new(),
            started: VecDeque::new(),
            window: 1,
            recent: Recent::default(),
            chunks: BTreeMap::new(),
            expired: Vec::new(),
            _guard: control.cancel_on_drop(),
            control,
        }
    }

    /// Orders a chunk for the next step.
    pub(crate) fn want(&mut self, pack: Id, blob: Blob) {
        let bytes = blob.length.max(blob.uncompressed_length) as usize;
        if bytes <= READ_MAX / 2 && self.recent.insert(blob.id, bytes + ENTRY_BYTES) {
            self.wanted.insert((pack, blob.offset), blob);
            self.charge(bytes);
        }
    }

    /// Counts memory that the next steps hold.
    pub(crate) fn charge(&mut self, bytes: usize) {
        self.open.bytes += bytes;
    }

    pub(crate) fn push(&mut self, step: T) {
        self.open.steps.push(step);
        if self.open.bytes >= BATCH_BYTES || self.open.steps.len() >= BATCH_STEPS {
            self.start();
        }
    }

    /// Starts to read for the steps that were pushed.
    pub(crate) fn start(&mut self) {
        let mut batch = std::mem::replace(&mut self.open, Batch::new());
        batch.expired.extend(std::iter::from_fn(|| self.recent.expire()));

        let control = self.control.clone();
        let (store, wanted) = (self.store, std::mem::take(&mut self.wanted));
        let thread = (!wanted.is_empty()).then(|| Builder::new().name("restore".to_owned()));
        let thread = thread.and_then(|it| {
            it.spawn_scoped(self.scope, move || fetch(store, &control, wanted)).ok()
        });
        self.started.push_back((batch, thread));
    }

    /// Whether the caller has to pop before it pushes again.
    pub(crate) fn is_full(&self) -> bool {
        let bytes: usize = self.started.iter().map(|(batch, _thread)| batch.bytes).sum();
        self.started.len() >= self.window || bytes >= (self.window + 1) * BATCH_BYTES
    }

    /// Waits for the oldest batch that was started.
    pub(crate) fn pop(&mut self) -> Option<Vec<T>> {
        let (batch, thread) = self.started.pop_front()?;
        for id in std::mem::replace(&mut self.expired, batch.expired) {
            self.chunks.remove(&id);
        }
        if let Some(thread) = thread {
            let Fetched { chunks, is_brisk } = thread.join().unwrap_or_default();
            let window = if is_brisk { self.window + 1 } else { self.window / 2 };
            self.window = window.clamp(1, WINDOW_MAX);
            self.chunks.extend(chunks);
        }
        Some(batch.steps)
    }

    /// A chunk of the steps that were popped last, if it has arrived.
    pub(crate) fn chunk(&self, id: Id) -> Option<&[u8]> {
        self.chunks.get(&id).map(Vec::as_slice)
    }
}

#[expect(clippy::disallowed_methods, reason = "blocking threads wait in real time")]
fn fetch(store: &Store, control: &Control, wanted: BTreeMap<(Id, u32), Blob>) -> Fetched {
    let wanted = Vec::from_iter(wanted.into_iter().map(|((pack, _offset), blob)| (pack, blob)));
    let requests = wanted.chunk_by(|(pack, blob), (next_pack, next)| {
        let [start, length, next_start, next_length] =
            [blob.offset, blob.length, next.offset, next.length].map(u64::from);
        let is_near = next_start.saturating_sub(start + length) <= length + next_length + GAP;
        pack == next_pack && is_near && start / SPAN == next_start / SPAN
    });

    let (mut chunks, mut slowest) = (Vec::new(), Duration::ZERO);
    for request in requests.take_while(|_| control.check().is_ok()) {
        let ((pack, first), (_pack, last)) = (request[0], request[request.len() - 1]);
        let range = |blob: &Blob| {
            let start = (blob.offset - first.offset) as usize;
            start..start + blob.length as usize
        };
        let began = Instant::now();
        let Some(bytes) = store.read_once(&pack::path(pack), first.offset.into(), range(&last).end)
        else {
            break;
        };
        slowest = slowest.max(began.elapsed());
        chunks.extend(request.iter().filter_map(|(_pack, blob)| {
            let history = HISTORY.max(blob.uncompressed_length);
            Some((blob.id, blob.open(&store.key, bytes.get(range(blob))?, history.into())?))
        }));
    }
    Fetched { is_brisk: chunks.len() == wanted.len() && slowest < SLOW, chunks }
}
