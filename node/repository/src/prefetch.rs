//! Reads chunks in several threads before they are needed, so that a restore does not wait for each round trip.
//!
//! Chunks are ordered far ahead and in groups, so that neighbours in a pack share a request. They are decoded just
//! before their use. A chunk that does not arrive intact is left to the reader, which retries, looks for other
//! copies and names the damage.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::thread::{Builder, Scope, ScopedJoinHandle};

use crate::backend::READ_MAX;
use crate::crypto::Id;
use crate::download::{Downloads, Range, Wanted, requests};
use crate::error::Error;
use crate::pack::Blob;
use crate::store::Store;

/// The bytes of steps and decoded chunks at which a batch is complete.
const BATCH_BYTES: usize = 1 << 20;
/// The bytes of steps and stored chunks at which a group of batches is ordered, and at which no more are.
const GROUP_BYTES: usize = 8 << 20;
const AHEAD_BYTES: usize = 24 << 20;
/// The batches that are decoded at once. With many more, all would end together and then wait for the target.
const DECODERS: usize = 4;
/// The bytes of used chunks that stay in memory, for files with equal content.
const RECENT_BYTES: usize = 4 << 20;
/// The memory that a chunk or a step takes besides its content.
const ENTRY_BYTES: usize = 200;
/// The history for decompression that any chunk gets. Each thread may need so much memory.
const HISTORY: u32 = 1 << 20;

/// Verified contents.
type Chunks = BTreeMap<Id, Vec<u8>>;

struct Batch<T> {
    steps: Vec<T>,
    sealed: Vec<(Blob, Arc<Range>)>,
    /// The memory of the steps, and of the ranges that no later batch needs.
    bytes: usize,
    decoded_bytes: usize,
    /// The chunks that later batches do not count on.
    expired: Vec<Id>,
}

impl<T> Batch<T> {
    fn new() -> Self {
        Self {
            steps: Vec::new(),
            sealed: Vec::new(),
            bytes: 0,
            decoded_bytes: 0,
            expired: Vec::new(),
        }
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

/// A queue of steps, which leave it in their order and with their chunks.
pub(crate) struct Prefetch<'scope, 'env, T> {
    scope: &'scope Scope<'scope, 'env>,
    store: &'env Store,
    downloads: Downloads,
    open: Batch<T>,
    /// The complete batches that are not ordered yet. `wanted` and `group_bytes` include the open batch.
    group: Vec<Batch<T>>,
    wanted: Vec<Wanted>,
    group_bytes: usize,
    ordered: VecDeque<(Batch<T>, Option<ScopedJoinHandle<'scope, Chunks>>)>,
    ordered_bytes: usize,
    recent: Recent,
    chunks: Chunks,
    /// The chunks that only the present steps may use.
    expired: Vec<Id>,
}

impl<'scope, 'env, T> Prefetch<'scope, 'env, T> {
    pub(crate) fn new(
        scope: &'scope Scope<'scope, 'env>,
        store: &'env Store,
    ) -> Result<Self, Error> {
        Ok(Self {
            scope,
            store,
            downloads: Downloads::new(scope, store)?,
            open: Batch::new(),
            group: Vec::new(),
            wanted: Vec::new(),
            group_bytes: 0,
            ordered: VecDeque::new(),
            ordered_bytes: 0,
            recent: Recent::default(),
            chunks: Chunks::new(),
            expired: Vec::new(),
        })
    }

    /// Orders a chunk for the next step.
    pub(crate) fn want(&mut self, pack: Id, blob: Blob) {
        let bytes = blob.length.max(blob.uncompressed_length) as usize;
        if bytes <= READ_MAX / 2 && self.recent.insert(blob.id, bytes + ENTRY_BYTES) {
            self.wanted.push(Wanted { pack, blob, batch: self.group.len() });
            self.open.decoded_bytes += bytes;
            self.group_bytes += blob.length as usize;
        }
    }

    /// Counts memory that the next steps hold.
    pub(crate) fn charge(&mut self, bytes: usize) {
        self.open.bytes += bytes;
        self.group_bytes += bytes;
    }

    pub(crate) fn push(&mut self, step: T) {
        self.open.steps.push(step);
        self.charge(ENTRY_BYTES);
        if self.group_bytes >= GROUP_BYTES {
            self.start();
        } else if self.open.bytes + self.open.decoded_bytes >= BATCH_BYTES {
            self.close_batch();
        }
    }

    fn close_batch(&mut self) {
        let mut batch = std::mem::replace(&mut self.open, Batch::new());
        batch.expired.extend(std::iter::from_fn(|| self.recent.expire()));
        self.group.push(batch);
    }

    /// Starts to read for the steps that were pushed.
    pub(crate) fn start(&mut self) {
        self.close_batch();
        for request in requests(&mut self.wanted) {
            let range = self.downloads.order(request);
            for wanted in request {
                self.group[wanted.batch].sealed.push((wanted.blob, range.clone()));
            }
            let last = request.iter().map(|it| it.batch).max().unwrap_or(0);
            self.group[last].bytes += range.length;
        }

        self.wanted.clear();
        self.group_bytes = 0;
        for batch in self.group.drain(..) {
            self.ordered_bytes += batch.bytes;
            self.ordered.push_back((batch, None));
        }
    }

    /// Whether the caller has to pop before it pushes again.
    pub(crate) fn is_full(&self) -> bool {
        self.ordered_bytes >= AHEAD_BYTES
    }

    /// Waits for the oldest batch that was started. Chunks that the caller knows by now are not decoded.
    pub(crate) fn pop(&mut self, is_known: impl Fn(Id) -> bool) -> Option<Vec<T>> {
        let (scope, store) = (self.scope, self.store);
        for (batch, thread) in self.ordered.iter_mut().take(DECODERS) {
            let mut sealed = std::mem::take(&mut batch.sealed);
            sealed.retain(|(blob, _range)| !is_known(blob.id));
            if !sealed.is_empty() {
                let builder = Builder::new().name("restore".to_owned());
                *thread = builder.spawn_scoped(scope, move || decode(store, &sealed)).ok();
            }
        }

        let (batch, thread) = self.ordered.pop_front()?;
        self.ordered_bytes -= batch.bytes;
        for id in std::mem::replace(&mut self.expired, batch.expired) {
            self.chunks.remove(&id);
        }
        if let Some(thread) = thread {
            self.chunks.extend(thread.join().unwrap_or_default());
        }
        Some(batch.steps)
    }

    /// A chunk of the steps that were popped last, if it has arrived.
    pub(crate) fn chunk(&self, id: Id) -> Option<&[u8]> {
        self.chunks.get(&id).map(Vec::as_slice)
    }
}

fn decode(store: &Store, sealed: &[(Blob, Arc<Range>)]) -> Chunks {
    let intact = sealed.iter().filter_map(|(blob, range)| {
        let history = HISTORY.max(blob.uncompressed_length);
        Some((blob.id, blob.open(&store.key, range.sealed(blob)?, history.into())?))
    });
    intact.collect()
}
