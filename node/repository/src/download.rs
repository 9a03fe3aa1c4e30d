//! Reads ranges of packs in several threads, in the order in which they are needed. Each request is sent once.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::thread::{Builder, Scope};
use std::time::{Duration, Instant};

use crate::control::locked;
use crate::crypto::Id;
use crate::error::Error;
use crate::pack::{self, Blob};
use crate::store::Store;

/// The most requests under way.
const WINDOW_MAX: usize = 12;
/// A request that takes longer halves the window. On a slow link, many requests at once would all time out.
const SLOW: Duration = Duration::from_secs(2);
/// The chunks of one request begin in the same span of their pack.
const SPAN: u32 = 2 << 20;
/// The unused bytes that are read to save requests: between two chunks, and for one call of [`requests`].
const GAP_MAX: u32 = 512 << 10;
const GAPS_MAX: u64 = 4 << 20;

/// A chunk, and the number of the batch that needs it.
pub(crate) struct Wanted {
    pub(crate) pack: Id,
    pub(crate) blob: Blob,
    pub(crate) batch: usize,
}

impl Wanted {
    /// The bytes up to `next`, if the two chunks may share a request.
    fn gap(&self, next: &Self) -> Option<u32> {
        let is_near = self.pack == next.pack && self.blob.offset / SPAN == next.blob.offset / SPAN;
        let gap =
            next.blob.offset.saturating_sub(self.blob.offset.saturating_add(self.blob.length));
        (is_near && gap <= GAP_MAX).then_some(gap)
    }
}

/// Joins chunks into requests, across the smallest gaps. The request that is needed first comes first.
pub(crate) fn requests(wanted: &mut [Wanted]) -> Vec<&[Wanted]> {
    wanted.sort_unstable_by_key(|it| (it.pack, it.blob.offset));
    let rank =
        |one: &Wanted, next: &Wanted| one.gap(next).map(|gap| (gap, one.pack, one.blob.offset));
    let mut gaps = Vec::from_iter(wanted.windows(2).filter_map(|it| rank(&it[0], &it[1])));
    gaps.sort_unstable();

    let mut unused = 0_u64;
    let too_wide = gaps.into_iter().find(|(gap, ..)| {
        unused += u64::from(*gap);
        unused > GAPS_MAX
    });
    let mut all = Vec::from_iter(wanted.chunk_by(|one, next| {
        rank(one, next).is_some_and(|gap| too_wide.is_none_or(|limit| gap < limit))
    }));
    all.sort_by_cached_key(|request| request.iter().map(|it| it.batch).min());
    all
}

/// The part of a pack that one request reads.
pub(crate) struct Range {
    pack: Id,
    offset: u32,
    pub(crate) length: usize,
    /// Empty if the request has failed.
    bytes: OnceLock<Vec<u8>>,
}

impl Range {
    /// Waits for the request, and returns one of its chunks if that has arrived.
    pub(crate) fn sealed(&self, blob: &Blob) -> Option<&[u8]> {
        let start = (blob.offset - self.offset) as usize;
        self.bytes.wait().get(start..start + blob.length as usize)
    }
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Arc<Range>>,
    under_way: usize,
    /// The number of requests that may be under way.
    window: usize,
    is_closed: bool,
}

/// The threads that read. They end when this is dropped.
pub(crate) struct Downloads {
    queue: Arc<Mutex<Queue>>,
    changed: Arc<Condvar>,
}

impl Downloads {
    pub(crate) fn new<'scope, 'env>(
        scope: &'scope Scope<'scope, 'env>,
        store: &'env Store,
    ) -> Result<Self, Error> {
        let queue = Arc::new(Mutex::new(Queue { window: 1, ..Queue::default() }));
        let downloads = Self { queue, changed: Arc::default() };
        for _ in 0..WINDOW_MAX {
            let (queue, changed) = (downloads.queue.clone(), downloads.changed.clone());
            let thread = Builder::new().name("download".to_owned());
            let started = thread.spawn_scoped(scope, move || run(store, &queue, &changed));
            started.map_err(|why| Error::Files(format!("cannot start a thread: {why}")))?;
        }
        Ok(downloads)
    }

    /// Queues one of the [`requests`].
    pub(crate) fn order(&self, request: &[Wanted]) -> Arc<Range> {
        let (pack, offset) = (request[0].pack, request[0].blob.offset);
        let ends = request.iter().map(|it| (it.blob.offset - offset + it.blob.length) as usize);
        let length = ends.max().unwrap_or(0);
        let range = Arc::new(Range { pack, offset, length, bytes: OnceLock::new() });
        locked(&self.queue).waiting.push_back(range.clone());
        self.changed.notify_one();
        range
    }
}

impl Drop for Downloads {
    fn drop(&mut self) {
        let mut queue = locked(&self.queue);
        queue.is_closed = true;
        for range in queue.waiting.drain(..) {
            range.bytes.set(Vec::new()).ok();
        }
        self.changed.notify_all();
    }
}

#[expect(clippy::disallowed_methods, reason = "blocking threads wait in real time")]
fn run(store: &Store, queue: &Mutex<Queue>, changed: &Condvar) {
    let must_wait =
        |it: &mut Queue| !it.is_closed && (it.waiting.is_empty() || it.under_way >= it.window);
    loop {
        let mut state =
            changed.wait_while(locked(queue), must_wait).unwrap_or_else(PoisonError::into_inner);
        let Some(range) = state.waiting.pop_front() else { return };
        state.under_way += 1;
        drop(state);

        let (began, path) = (Instant::now(), pack::path(range.pack));
        let bytes = store.read_once(&path, range.offset.into(), range.length).unwrap_or_default();
        let is_brisk = bytes.len() == range.length && began.elapsed() < SLOW;
        range.bytes.set(bytes).ok();

        let mut state = locked(queue);
        let window = if is_brisk { state.window + 1 } else { state.window / 2 };
        state.window = window.clamp(1, WINDOW_MAX);
        state.under_way -= 1;
        changed.notify_all();
    }
}
