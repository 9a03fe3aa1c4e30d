//! The budget of one request: the memory that it has reserved, and the threads on which it runs.

use std::future::poll_fn;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_gate::Pass;
use swarm_gate::audit::Changes;
use swarm_manifest::weight::Weight;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::process::allocator::Allocator;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use super::limit::Limit;
use super::responses::Counted;
use super::shares::{Granted, Permit, Share, Shares, lock};
use crate::errors::ApiError;

/// A request up to this weight reserves nothing. The limit of open requests bounds the sum.
pub(super) const FREE_BYTES: usize = 32 << 10;
/// A request above this weight takes about a millisecond, and steps aside.
const INLINE_BYTES: usize = 256 << 10;
/// A write has its body, the old and the new object, and their field managers in memory at once.
const COPIES: usize = 6;
/// After a request of this weight or time, free memory returns to the kernel.
const LARGE: (usize, Duration) = (1 << 20, Duration::from_millis(20));

/// How often a waiting request or stream checks whether its party has room again.
pub(super) const RECHECK: Duration = Duration::from_millis(50);

/// A shorter poll is free.
const SLOW: Duration = Duration::from_millis(1);
/// Processor time counts this many times as debt, so large requests get half a thread in the long run.
const TIME_FACTOR: u32 = 2;
/// With more debt than this, all requests of a party step aside.
const BUSY: Duration = Duration::from_millis(20);
/// How long a request waits for its share before it is refused.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);
/// How long an administrator's request waits before it goes on without a reservation.
const COURTESY: Duration = Duration::from_secs(3);

tokio::task_local! {
    /// The budget of the request that is being polled, through however many translations.
    static CURRENT: Arc<Budget>;
}

/// The budget of one request.
#[derive(Debug)]
pub(crate) struct Budget {
    pass: Arc<Pass>,
    /// The share of the caller's party. An administrator's small request never looks up a share.
    pub(super) limited: Option<Arc<Share>>,
    is_heavy: AtomicBool,
    /// A body arrives in many cheap polls, which do not wait for a thread.
    pub(super) is_receiving: AtomicBool,
    pub(super) held: Mutex<Held>,
}

/// What a request returns at its end.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub(super) body: Permit,
    memory: Granted,
    weight: usize,
    is_large: bool,
    /// The time in the queues of the pools.
    waited: Duration,
}

impl Budget {
    pub(crate) fn new(pass: &Arc<Pass>) -> Arc<Self> {
        let limited = pass.party().map(|it| pass.shared::<Shares>().of(Some(it)));
        let (is_heavy, is_receiving, held) = Default::default();
        Arc::new(Self { pass: pass.clone(), limited, is_heavy, is_receiving, held })
    }

    /// `None` in background work.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    fn share(&self) -> Arc<Share> {
        self.limited.clone().unwrap_or_else(|| self.pass.shared::<Shares>().of(None))
    }

    pub(super) fn is_aside(&self) -> bool {
        let is_busy = |share: &Arc<Share>| share.debt(Instant::now()) > BUSY;
        !self.is_receiving.load(Relaxed)
            && (self.is_heavy.load(Relaxed) || self.limited.as_ref().is_some_and(is_busy))
    }

    /// Runs `work` within this budget, and then returns what it has reserved.
    pub(crate) async fn run<T: Send + 'static>(self: Arc<Self>, work: BoxFuture<'static, T>) -> T {
        let mut running = Running { work: Some(work), budget: self };
        loop {
            let inline = poll_fn(|context| match running.budget.is_aside() {
                true => Poll::Ready(None),
                false => running.poll(context).map(Some),
            });
            if let Some(done) = inline.await {
                return done;
            }
            match Box::pin(running.poll_aside()).await {
                Ok(done) => return done,
                Err(woken) => running = woken,
            }
        }
    }

    /// Charges the party for the time of `work`.
    fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        let Some(share) = &self.limited else { return work() };
        let began = Instant::now();
        let done = work();
        let took = began.elapsed();
        if took > SLOW {
            share.charge(took * TIME_FACTOR);
            lock(&self.held).is_large |= took > LARGE.1;
        }
        done
    }

    /// Awaits the turn in a queue, and notes the time.
    pub(super) async fn queued<T>(&self, turn: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let done = turn.await;
        lock(&self.held).waited += began.elapsed();
        done
    }

    /// Runs `work` on a thread of the party. It goes on if the client leaves, so it owns the permit.
    async fn in_thread<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let share = self.share();
        let thread = self.queued(share.take(&share.threads, 1)).await;
        let work = Changes::carried(work);
        let whole = move || {
            let _thread = thread;
            work()
        };
        Blocking::Threads.run(whole).await
    }

    /// The refusal of a request for which the party has no room.
    pub(super) fn crowded(&self, limit: &str) -> ApiError {
        let party = self.pass.party().unwrap_or_default();
        ApiError::too_many(format!("{party} has reached the limit of {limit}: try again"))
    }

    fn lacks_memory(&self, share: &Share) -> ApiError {
        self.crowded(&format!(
            "{} MiB of memory for unread responses, open requests and builds",
            share.memory.size >> 10
        ))
    }

    pub(super) fn check_unsent(&self) -> Result<(), ApiError> {
        match self.limited.as_ref().and_then(|it| it.exceeded_unsent()) {
            Some(limit) => {
                Err(self
                    .crowded(&format!("{} MiB of unread responses and waiting hooks", limit >> 20)))
            }
            None => Ok(()),
        }
    }

    /// Waits until the party's images and unread responses leave room for `amount` of its memory, and returns how
    /// much they take of it. They cannot wait in the same queue: they last long, and grow meanwhile.
    async fn room_beside_others(&self, share: &Share, amount: usize) -> usize {
        let room = (share.memory.size as usize).saturating_sub(amount);
        loop {
            let taken = share.taken_by_others(self.pass.memory_of_images());
            if taken <= room {
                return taken;
            }
            sleep(RECHECK).await;
        }
    }

    async fn reserve(&self, more: Weight, patience: Duration) -> Result<(), ApiError> {
        let (weight, old) = {
            let mut held = lock(&self.held);
            let old = std::mem::take(&mut held.memory).into_permit();
            held.weight += more.bytes();
            held.is_large |= held.weight > LARGE.0;
            if held.weight <= if self.limited.is_some() { FREE_BYTES } else { INLINE_BYTES } {
                return Ok(());
            }
            (held.weight, old)
        };
        let (share, is_limited) = (self.share(), self.limited.is_some());
        let memory = self.queued(async {
            let amount = (COPIES * weight) >> 10;
            let taken = if is_limited { self.room_beside_others(&share, amount).await } else { 0 };
            // The room for the others has to be free at this moment, but the request does not keep it.
            let own = share.memory.exchange_own(old, amount + taken).await;
            share.exchange(&share.memory, own, amount).await
        });
        match timeout(if is_limited { patience } else { COURTESY }, memory).await {
            Ok(memory) => lock(&self.held).memory = Granted::new(&share, memory),
            Err(_late) if !is_limited => {}
            Err(_late) => return Err(self.lacks_memory(&share)),
        }
        self.check_unsent()?;
        if weight > INLINE_BYTES {
            step_aside().await;
        }
        Ok(())
    }
}

/// A request between two polls.
struct Running<T: 'static> {
    work: Option<BoxFuture<'static, T>>,
    budget: Arc<Budget>,
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl<T: Send> Running<T> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<T> {
        let (work, budget) = (self.work.as_mut().expect("only `drop` takes it"), &self.budget);
        budget.timed(|| CURRENT.sync_scope(budget.clone(), || work.as_mut().poll(context)))
    }

    /// Polls once on another thread. An unfinished request holds no thread, and returns when it can go on.
    async fn poll_aside(mut self) -> Result<T, Self> {
        let (budget, woken) = (self.budget.clone(), Arc::new(Woken::default()));
        let waker = Waker::from(woken.clone());
        let poll = move || match self.poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(done) => Ok(done),
            Poll::Pending => Err(self),
        };
        let polled = budget.in_thread(poll).await;
        if polled.is_err() {
            woken.0.notified().await;
        }
        polled
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        let held = std::mem::take(&mut *lock(&self.budget.held));
        self.budget.is_heavy.store(false, Relaxed);
        // Freeing the values of an abandoned request takes as long as building them.
        if held.is_large
            && let Ok(runtime) = Handle::try_current()
        {
            let work = self.work.take();
            runtime.spawn_blocking(move || {
                drop(work);
                Allocator::trim();
                drop(held);
            });
        }
    }
}

/// Moves the rest of the current request to other threads.
pub(crate) async fn step_aside() {
    if Budget::current().is_some_and(|it| !it.is_heavy.swap(true, Relaxed)) {
        yield_now().await;
    }
}

/// How long the current request has waited for its party's other requests.
pub(crate) fn waited() -> Duration {
    CURRENT.try_with(|it| lock(&it.held).waited).unwrap_or_default()
}

/// Refuses values that are too many for the caller of the current request.
pub(crate) fn check(weight: Weight) -> Result<(), ApiError> {
    let budget = Limit::LEAST.check(weight).is_err().then(Budget::current).flatten();
    budget.map_or(Ok(()), |it| Limit::of(&it.pass).check(weight))
}

/// Waits until the current request may build values of this weight.
pub(crate) async fn reserve(weight: Weight) -> Result<(), ApiError> {
    let Some(budget) = Budget::current() else { return Ok(()) };
    budget.reserve(weight, PATIENCE).await
}

/// Runs a `step` that reads files, whose need of memory is unknown. It holds all memory of the current request's
/// party, but none of the total, since a node runs one such step at a time. Afterwards, the request keeps what the
/// result of the step needs, by its `weight`.
pub(crate) async fn exclusively<T>(
    step: impl Future<Output = Result<T, ApiError>>,
    weight: fn(&T) -> Weight,
) -> Result<T, ApiError> {
    let Some(budget) = Budget::current().filter(|it| it.limited.is_some()) else {
        return step.await;
    };
    let share = budget.share();
    lock(&budget.held).memory = Granted::default();
    let all = async {
        budget.room_beside_others(&share, usize::MAX).await;
        share.memory.take_own().await
    };
    let all = timeout(PATIENCE, budget.queued(all)).await;
    let all = all.map_err(|_late| budget.lacks_memory(&share))?;
    {
        let mut held = lock(&budget.held);
        (held.memory, held.is_large) = (Granted::new(&share, all), true);
    }
    let done = step.await?;
    let weight = weight(&done);
    check(weight)?;
    budget.reserve(weight, PATIENCE).await.map(|()| done)
}

/// Checks and reserves values that exist already. Large ones must not pile up in a queue, so they do not wait.
pub(crate) async fn adopt(weight: Weight) -> Result<(), ApiError> {
    check(weight)?;
    let Some(budget) = Budget::current() else { return Ok(()) };
    budget.reserve(weight, if weight.bytes() > LARGE.0 { Duration::ZERO } else { PATIENCE }).await
}

/// Awaits something that has no deadline. Meanwhile, the request holds nothing of the pools, and its values count
/// like an unread response.
pub(crate) async fn parked<T>(wait: impl Future<Output = T>) -> Result<T, ApiError> {
    let Some(budget) = Budget::current() else { return Ok(wait.await) };
    let counted = {
        let mut held = lock(&budget.held);
        (held.body, held.memory) = Default::default();
        budget.limited.as_ref().map(|share| Counted::new(held.weight, share))
    };
    let done = wait.await;
    drop(counted);
    Box::pin(budget.reserve(Weight::default(), PATIENCE)).await.map(|()| done)
}

/// Waits until no other request of the current party queues for a lock of the node. `None` for administrators.
pub(crate) async fn step_turn() -> Option<OwnedMutexGuard<()>> {
    let step = Budget::current()?.limited.as_ref()?.step.clone();
    Some(step.lock_owned().await)
}

/// Waits until the current request may search the audit logs.
pub(crate) async fn search_turn() -> Result<Permit, ApiError> {
    let Some(budget) = Budget::current() else { return Ok(Permit::default()) };
    let Some(share) = &budget.limited else { return Ok(Permit::default()) };
    let turn = timeout(PATIENCE, share.take(&share.searches, 1)).await;
    turn.map_err(|_late| budget.crowded("one search of the audit log at a time"))
}

/// Runs `work` on a thread of the current request's party. Background work counts as a request with `pass`.
pub(crate) async fn compute<T: Send + 'static>(
    pass: &Arc<Pass>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let Some(budget) = Budget::current() else { return Budget::new(pass).in_thread(work).await };
    // A request that queued for a thread from inside would need a second one to take it.
    budget.is_heavy.store(true, Relaxed);
    yield_now().await;
    work()
}

/// Runs `work`, which blocks. A party has one thread for that, also after its clients have left. Administrators
/// wait for no thread.
pub(crate) async fn blocking<T: Send + 'static>(
    pass: &Arc<Pass>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    match pass.party() {
        Some(_) => Box::pin(compute(pass, work)).await,
        None => Blocking::Threads.run(work).await,
    }
}
