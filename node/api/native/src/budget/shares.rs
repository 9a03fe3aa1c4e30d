//! What the requests of one party share, and what all parties share. Administrators together are one more party,
//! which takes nothing from the total.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The limits of one resource.
#[derive(Debug, Clone, Copy)]
struct Sizes {
    /// For one party.
    own: u32,
    /// For all parties.
    all: u32,
    /// In addition, for the parties that use at most `modest`, and have little debt.
    spare: u32,
    modest: u32,
}

/// The KiB of received bodies. Any Kubernetes object is modest.
const BODIES: Sizes = Sizes { own: 16 << 10, all: 24 << 10, spare: 12 << 10, modest: 3 << 10 };
/// The KiB for working on requests.
const MEMORY: Sizes = Sizes { own: 80 << 10, all: 96 << 10, spare: 24 << 10, modest: 8 << 10 };
/// The threads for requests that have stepped aside.
const THREADS: Sizes = Sizes { own: 1, all: 2, spare: 1, modest: 1 };
/// The searches of the audit log. Each reads all files of all nodes.
const SEARCHES: Sizes = Sizes { own: 1, all: 1, spare: 0, modest: 0 };
/// The sessions with tasks, such as `exec`. One request of kubectl can open many.
const SESSIONS: Sizes = Sizes { own: 256, all: 512, spare: 64, modest: 8 };
/// The bytes of responses that all parties may leave unread. Beyond that, each still has [`UNSENT_MODEST`].
const UNSENT_MAX: usize = 32 << 20;
const UNSENT_MODEST: usize = 2 << 20;
/// The bytes that a party's images and unread responses may take without any effect on its requests.
const OTHERS_FREE: usize = 16 << 20;
/// With more debt than this, a party gets nothing of the spare room.
const DEBT_MODEST: Duration = Duration::from_secs(1);
/// The most debt that a party can have, so that it recovers soon after its load has ended.
const DEBT_MAX: Duration = Duration::from_secs(8);

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The shares of a node.
#[derive(Debug)]
pub(super) struct Shares {
    totals: [Total; 5],
    unsent: Arc<AtomicUsize>,
    parties: Mutex<BTreeMap<Option<String>, Arc<Share>>>,
}

/// One resource of all parties.
#[derive(Debug, Clone)]
struct Total {
    sizes: Sizes,
    all: Arc<Semaphore>,
    spare: Arc<Semaphore>,
}

impl Default for Shares {
    fn default() -> Self {
        let total = |sizes: Sizes| Total {
            sizes,
            all: semaphore(sizes.all),
            spare: semaphore(sizes.spare),
        };
        let totals = [BODIES, MEMORY, THREADS, SEARCHES, SESSIONS].map(total);
        Self { totals, unsent: Arc::default(), parties: Mutex::default() }
    }
}

impl Shares {
    /// The share of a party; for `None`, that of the administrators.
    pub(super) fn of(&self, party: Option<String>) -> Arc<Share> {
        let mut parties = lock(&self.parties);
        if let Some(share) = parties.get(&party) {
            return share.clone();
        }
        let now = Instant::now();
        parties.retain(|_, it| Arc::strong_count(it) > 1 || !it.debt(now).is_zero());
        let [bodies, memory, threads, searches, sessions] =
            self.totals.clone().map(|total| match party {
                Some(_) => Pool::new(total.sizes.own, Some(total)),
                None => Pool::new(total.sizes.all, None),
            });
        let share = Arc::new(Share {
            bodies,
            memory,
            searches,
            threads,
            sessions,
            step: Arc::default(),
            granted: AtomicUsize::new(0),
            unsent: [Arc::default(), self.unsent.clone()],
            due: Mutex::new(now),
            sent_by: Mutex::new(now),
        });
        parties.insert(party, share.clone());
        share
    }
}

/// The share of one party. A request takes from the pools in the order of these fields, so none waits in a circle.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) bodies: Pool,
    pub(super) memory: Pool,
    pub(super) searches: Pool,
    pub(super) threads: Pool,
    pub(super) sessions: Pool,
    /// Held by its request that waits for a lock of the whole node, or has it.
    pub(super) step: Arc<tokio::sync::Mutex<()>>,
    /// The KiB of [`Self::memory`] that requests hold. The pool also counts those that they wait for.
    granted: AtomicUsize,
    /// The bytes of unread responses and of parked requests: its own, and those of all parties.
    pub(super) unsent: [Arc<AtomicUsize>; 2],
    /// When its debt ends.
    due: Mutex<Instant>,
    /// When the last turn for sending ends.
    sent_by: Mutex<Instant>,
}

impl Share {
    /// How long the party has to rest to make up for its work so far.
    pub(super) fn debt(&self, now: Instant) -> Duration {
        lock(&self.due).saturating_duration_since(now)
    }

    pub(super) fn charge(&self, cost: Duration) {
        let (mut due, now) = (lock(&self.due), Instant::now());
        *due = (now.max(*due) + cost).min(now + DEBT_MAX);
    }

    /// Books a turn of this `length` for sending, and returns its start.
    pub(super) fn send_turn(&self, length: Duration) -> Instant {
        let mut end = lock(&self.sent_by);
        let start = Instant::now().max(*end);
        *end = start + length;
        start
    }

    /// Returns a turn that has not begun.
    pub(super) fn cancel_send_turn(&self, length: Duration) {
        *lock(&self.sent_by) -= length;
    }

    /// Whether the party gets no further large response until its clients have read some.
    pub(super) fn is_congested(&self) -> bool {
        self.exceeded_unsent().is_some()
    }

    /// The limit that its unread responses exceed, in bytes. Its requests and other parties lower it.
    pub(super) fn exceeded_unsent(&self) -> Option<usize> {
        let [own, all] = self.unsent.each_ref().map(|it| it.load(Relaxed));
        let beside_parties = UNSENT_MAX.saturating_sub(all.saturating_sub(own)).max(UNSENT_MODEST);
        let free = (self.memory.size as usize).saturating_sub(self.granted.load(Relaxed));
        Some(beside_parties.min(OTHERS_FREE + (free << 10))).filter(|&it| own > it)
    }

    /// The KiB of the party's memory that its unread responses take, together with the bytes of its `images`.
    pub(super) fn taken_by_others(&self, images: usize) -> usize {
        (images + self.unsent[0].load(Relaxed)).saturating_sub(OTHERS_FREE) >> 10
    }

    /// Waits for `amount` of one of its pools, or for the whole pool if that is less. A party queues for the total
    /// only with what its own share allows, so its backlog delays no other party.
    pub(super) async fn take(&self, pool: &Pool, amount: usize) -> Permit {
        self.exchange(pool, Permit::default(), amount).await
    }

    /// Like [`Self::take`], in place of `old`. If that is large enough, the request does not queue in its party
    /// again. Otherwise it is returned first: two requests that each hold a part would wait for each other.
    pub(super) async fn exchange(&self, pool: &Pool, old: Permit, amount: usize) -> Permit {
        let ([own, _], amount) = (pool.exchange_own(old, amount).await, pool.at_most(amount));
        let Some(Total { sizes, all, spare }) = &pool.total else { return [own, None] };
        let used = pool.size as usize - pool.own.available_permits();
        let is_modest = used <= sizes.modest as usize && self.debt(Instant::now()) <= DEBT_MODEST;
        let shared = tokio::select! {
            biased;
            it = all.clone().acquire_many_owned(amount) => it,
            it = spare.clone().acquire_many_owned(amount), if is_modest => it,
        };
        [own, shared.ok()]
    }
}

/// The memory that a request holds.
#[derive(Debug, Default)]
pub(super) struct Granted(Permit, Option<(Arc<Share>, usize)>);

impl Granted {
    pub(super) fn new(share: &Arc<Share>, permit: Permit) -> Self {
        let amount = permit[0].as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        share.granted.fetch_add(amount, Relaxed);
        Self(permit, Some((share.clone(), amount)))
    }

    pub(super) fn into_permit(mut self) -> Permit {
        std::mem::take(&mut self.0)
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        if let Some((share, amount)) = &self.1 {
            share.granted.fetch_sub(*amount, Relaxed);
        }
    }
}

/// A resource that is handed out in the order of the requests.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) size: u32,
    own: Arc<Semaphore>,
    total: Option<Total>,
}

/// A part of a pool, until it is dropped.
pub(crate) type Permit = [Option<OwnedSemaphorePermit>; 2];

fn semaphore(size: u32) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(size as usize))
}

impl Pool {
    /// Waits for all of the party's own part, and takes nothing from the total.
    pub(super) async fn take_own(&self) -> Permit {
        self.exchange_own(Permit::default(), usize::MAX).await
    }

    /// Like [`Share::exchange`], but takes nothing from the total.
    pub(super) async fn exchange_own(&self, old: Permit, amount: usize) -> Permit {
        let amount = self.at_most(amount);
        let kept = old.into_iter().next().flatten().and_then(|mut it| it.split(amount as usize));
        match kept {
            Some(kept) => [Some(kept), None],
            None => [self.own.clone().acquire_many_owned(amount).await.ok(), None],
        }
    }

    fn at_most(&self, amount: usize) -> u32 {
        u32::try_from(amount).unwrap_or(u32::MAX).min(self.size)
    }

    fn new(size: u32, total: Option<Total>) -> Self {
        Self { size, own: semaphore(size), total }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt as _, poll};

    use super::*;

    #[tokio::test]
    async fn a_request_with_all_memory_of_its_party_keeps_its_turn_and_delays_no_other_party() {
        let shares = Shares::default();
        let [one, other] = ["a", "b"].map(|it| shares.of(Some(it.to_owned())));
        let all = one.memory.take_own().await;
        assert!(other.take(&other.memory, usize::MAX).now_or_never().is_some());
        let mut next = pin!(one.memory.take_own());
        assert!(poll!(&mut next).is_pending());
        let kept = one.exchange(&one.memory, all, 1).now_or_never();
        assert!(kept.is_some() && poll!(&mut next).is_pending());
        drop(kept);
        assert!(poll!(&mut next).is_ready());
    }

    #[tokio::test]
    async fn a_request_with_all_memory_leaves_less_room_for_unread_responses() {
        let share = Shares::default().of(Some("a".to_owned()));
        share.unsent.iter().for_each(|it| it.store(20 << 20, Relaxed));
        let all = Granted::new(&share, share.memory.take_own().await);
        assert_eq!(share.exceeded_unsent(), Some(16 << 20));
        drop(all);
        let _little = Granted::new(&share, share.take(&share.memory, 1).await);
        let mut queued = pin!(share.memory.take_own());
        assert!(poll!(&mut queued).is_pending() && !share.is_congested());
    }

    #[test]
    fn unread_responses_of_another_party_leave_a_modest_limit() {
        let share = Shares::default().of(Some("a".to_owned()));
        for (own, all, limit) in [(2, 99, None), (3, 99, Some(2)), (9, 33, Some(8)), (9, 32, None)]
        {
            share.unsent.iter().zip([own, all]).for_each(|(it, n)| it.store(n << 20, Relaxed));
            assert_eq!(share.exceeded_unsent().map(|it| it >> 20), limit, "{own} of {all}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn busy_parties_leave_room_for_a_modest_one() {
        let pools: [fn(&Share) -> &Pool; 3] = [|it| &it.bodies, |it| &it.memory, |it| &it.threads];
        for (pool, sizes) in pools.into_iter().zip([BODIES, MEMORY, THREADS]) {
            let shares = Shares::default();
            let [a, b, c, modest] = ["a", "b", "c", "d"].map(|it| shares.of(Some(it.to_owned())));
            let _first = a.take(pool(&a), usize::MAX).await;
            let _rest = b.take(pool(&b), (sizes.all - sizes.own) as usize).await;
            c.charge(DEBT_MAX);
            let mut queued = pin!(c.take(pool(&c), 1));
            assert!(poll!(&mut queued).is_pending(), "{sizes:?}");
            let take = |amount: u32| modest.take(pool(&modest), amount as usize).now_or_never();
            let held = take(sizes.modest);
            assert!(held.is_some() && take(1).is_none(), "{sizes:?}");
        }
    }
}
