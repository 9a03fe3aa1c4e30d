//! The backends of one route: the choice of a task, and the budget for retries.

use std::cell::{Cell, RefCell};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::rc::Rc;

use rand::random_range;
use swarm_model::endpoint::Balance;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::target::{Target, Targets};
use crate::error::Error;
use crate::memory::{TLS_BYTES, WINDOW_BYTES};
use crate::report::Counters;
use crate::table::Backend;

/// Retries may add this share to the requests, and this many a second besides, as in Linkerd.
const RETRY_SHARE: f64 = 0.2;
const RETRIES_PER_SECOND: f64 = 10.0;
/// Maximum number of retries that can be saved up.
const RETRIES_SAVED: f64 = 100.0;

/// It outlives the tables, so that a request that waits or retries finds the newest tasks.
pub(crate) struct Backends {
    groups: RefCell<Vec<Rc<Group>>>,
    pub(super) changed: Notify,
    /// The requests for which no task was chosen.
    pub(crate) unsent: RefCell<Counters>,
    /// The number of retries that are left, as of a time.
    retries: Cell<(f64, Instant)>,
}

/// A backend.
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) counters: Rc<RefCell<Counters>>,
    weight: u64,
    balance: Balance,
    is_http2: bool,
    has_tls: bool,
    targets: Vec<Rc<Target>>,
}

/// What a request brings to the choice of its task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Preference {
    pub(crate) client: IpAddr,
    /// The [mark](Target::mark) in the client's cookie.
    pub(crate) mark: Option<u64>,
}

impl Default for Backends {
    fn default() -> Self {
        let retries = Cell::new((RETRIES_SAVED, Instant::now()));
        Self {
            groups: RefCell::default(),
            changed: Notify::new(),
            unsent: RefCell::default(),
            retries,
        }
    }
}

impl Backends {
    /// Replaces the backends. After an error, there are none.
    pub(crate) fn update(&self, backends: &[Backend], targets: &mut Targets) -> Result<(), Error> {
        let before = self.groups.take();
        let group = |backend: &Backend| {
            let known = before.iter().find(|group| group.name == backend.name);
            Ok(Rc::new(Group {
                name: backend.name.clone(),
                counters: known.map(|group| group.counters.clone()).unwrap_or_default(),
                weight: backend.weight.into(),
                balance: backend.balance,
                is_http2: backend.transport.http2,
                has_tls: backend.transport.tls.is_some(),
                targets: targets.find(&backend.transport, &backend.tasks)?,
            }))
        };
        self.groups.replace(backends.iter().map(group).collect::<Result<_, Error>>()?);
        self.changed.notify_waiters();
        Ok(())
    }

    pub(crate) fn clear(&self) {
        self.groups.take();
    }

    pub(crate) fn groups(&self) -> Vec<Rc<Group>> {
        self.groups.borrow().clone()
    }

    /// Whether a task may have HTTP/2.
    pub(crate) fn has_http2(&self) -> bool {
        self.groups.borrow().iter().any(|group| group.is_http2)
    }

    /// The memory that a request needs beyond what it needs with plain HTTP/1.
    pub(crate) fn surcharge(&self) -> usize {
        let has_tls = self.groups.borrow().iter().any(|group| group.has_tls);
        usize::from(has_tls) * TLS_BYTES + usize::from(self.has_http2()) * WINDOW_BYTES as usize
    }

    /// Chooses a task. It takes one that has failed this request, or is not sound, only if there is no other.
    pub(super) fn choose(
        &self,
        preference: Preference,
        tried: &[Rc<Target>],
    ) -> Option<(Rc<Group>, Rc<Target>)> {
        let is_new = |target: &Target| !tried.iter().any(|other| std::ptr::eq(&**other, target));
        self.choose_among(preference, &|target| target.is_sound() && is_new(target))
            .or_else(|| self.choose_among(preference, &Target::is_sound))
            .or_else(|| self.choose_among(preference, &|it| !it.is_silent() && is_new(it)))
            .or_else(|| self.choose_among(preference, &|target| !target.is_silent()))
            .or_else(|| self.choose_among(preference, &|_| true))
    }

    /// Whether a request could leave a task for a better one.
    pub(super) fn has_sound_task(&self) -> bool {
        self.groups.borrow().iter().any(|group| group.has(&Target::is_sound))
    }

    fn choose_among(
        &self,
        preference: Preference,
        is_fit: &dyn Fn(&Target) -> bool,
    ) -> Option<(Rc<Group>, Rc<Target>)> {
        let groups = self.groups.borrow();
        let groups = || groups.iter().filter(|group| group.has(is_fit));
        let remembered = preference.mark.and_then(|mark| {
            let mut all =
                groups().flat_map(|group| group.targets.iter().map(move |it| (group, it)));
            all.find(|(_, target)| target.mark == mark && is_fit(target))
        });
        let (group, target) = remembered.or_else(|| {
            let total: u64 = groups().map(|group| group.weight).sum();
            let draw = match groups().next()?.balance {
                Balance::Client => hash(preference.client) % total,
                Balance::Random | Balance::Near => random_range(0..total),
            };
            let mut sum = 0;
            let group = groups().find(|group| {
                sum += group.weight;
                sum > draw
            })?;
            Some((group, group.choose(preference.client, is_fit)?))
        })?;
        Some((group.clone(), target.clone()))
    }

    pub(super) fn count_request(&self) {
        self.retries.update(|(left, time)| ((left + RETRY_SHARE).min(RETRIES_SAVED), time));
    }

    /// Takes a retry from the budget, if one is left.
    pub(super) fn take_retry(&self) -> bool {
        let ((left, time), now) = (self.retries.get(), Instant::now());
        let left = (left + (now - time).as_secs_f64() * RETRIES_PER_SECOND).min(RETRIES_SAVED);
        self.retries.set((if left >= 1.0 { left - 1.0 } else { left }, now));
        left >= 1.0
    }
}

impl Group {
    fn has(&self, is_fit: &dyn Fn(&Target) -> bool) -> bool {
        self.weight > 0 && self.targets.iter().any(|target| is_fit(target))
    }

    fn choose(&self, client: IpAddr, is_fit: &dyn Fn(&Target) -> bool) -> Option<&Rc<Target>> {
        match self.balance {
            Balance::Random => self.less_busy(is_fit),
            Balance::Near => self
                .less_busy(&|target| target.task.node.is_none() && is_fit(target))
                .or_else(|| self.less_busy(is_fit)),
            // Rendezvous hashing: all nodes agree, and a task's end moves only its own clients.
            Balance::Client => {
                let fit = self.targets.iter().filter(|target| is_fit(target));
                fit.max_by_key(|target| hash((client, target.task.id)))
            }
        }
    }

    /// The less busy of two different random tasks (Mitzenmacher, "The power of two choices").
    fn less_busy(&self, is_fit: &dyn Fn(&Target) -> bool) -> Option<&Rc<Target>> {
        let fit = || self.targets.iter().filter(|target| is_fit(target));
        let count = fit().count();
        if count < 2 {
            return fit().next();
        }
        let first = random_range(0..count);
        let second = (first + random_range(1..count)) % count;
        [first, second].into_iter().filter_map(|at| fit().nth(at)).min_by_key(|it| it.load.get())
    }
}

/// The same on all nodes with the same program.
fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
