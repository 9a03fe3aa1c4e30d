//! The latest measurements, and what follows from them. No I/O.
//!
//! Above the quota, tasks whose files grow are stopped, and new tasks wait. The exception is a [`Cleaner`],
//! which lets users delete files in a volume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_file::Budget;
use swarm_file::usage::DEPTH_MAX;
use swarm_model::id::TaskId;
use swarm_model::namespace::Namespace;
use swarm_model::restart::RestartCondition;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Bytes;
use tokio::sync::watch;

/// The size of a tree that is too deep to measure. Sums saturate at this value.
pub const UNMEASURABLE: u64 = u64::MAX;
/// What all cleaners together may add. A file size limit does not prevent output or new directories.
const CLEANERS_BYTES: u64 = 16 << 20;

/// One measurement of a namespace, in bytes.
#[derive(Debug, Clone, Default)]
pub struct Usage {
    /// The quota in bytes.
    pub quota: u64,
    /// The bytes in use.
    pub total: u64,
    /// The size of all that each started task can write to.
    pub tasks: BTreeMap<TaskId, u64>,
    /// The tasks that may run above the quota.
    pub cleaners: BTreeMap<TaskId, Cleaner>,
}

#[derive(Debug, Default)]
struct Account {
    usage: Usage,
    /// The total up to which cleaners run. It is set once the excess has stopped growing.
    ceiling: Option<u64>,
    /// Whether this excess has passed its first ceiling. The second and last one is for [`Cleaner::Limited`].
    has_overrun: bool,
    /// What imports have written since the measurement.
    imported: AtomicU64,
    /// The tasks that are being stopped, with the reason.
    stopped: BTreeMap<TaskId, String>,
}

impl Account {
    fn refusal(&self, namespace: &Namespace, cleaner: Option<Cleaner>) -> Option<String> {
        let Usage { quota, total, .. } = self.usage;
        if total == UNMEASURABLE {
            return Some(format!(
                "the storage quota of namespace {namespace} allows only {DEPTH_MAX} levels of directories: remove \
                 the volume or container that has more"
            ));
        }
        let (is_cleaner, remedy) = match self.has_overrun {
            true => (cleaner == Some(Cleaner::Limited), "has --ulimit fsize=0"),
            false => (cleaner.is_some(), "never restarts"),
        };
        (total > self.ceiling.filter(|_| is_cleaner).unwrap_or(quota)).then(|| {
            format!(
                "namespace {namespace} uses {} on this node, and its storage quota is {}: remove volumes, images \
                 or services, or delete files with a task that {remedy}",
                Bytes(total.div_ceil(1 << 20).saturating_mul(1 << 20)),
                Bytes(quota)
            )
        })
    }
}

/// A task that may start above the quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cleaner {
    /// The task never restarts, as with `docker run`.
    OneOff,
    /// The task cannot write to files, because its file size limit is 0.
    Limited,
}

impl Cleaner {
    /// The reason why tasks of `template` may start, if there is one.
    pub fn of(template: &TaskTemplate) -> Option<Self> {
        let limit = template.runtime.container().and_then(|it| it.ulimits.get("fsize"));
        if limit.is_some_and(|it| it.hard == Some(0)) {
            return Some(Self::Limited);
        }
        (template.restart_policy.condition == RestartCondition::None).then_some(Self::OneOff)
    }
}

/// The storage that the namespaces with a quota use on this node. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Ledger(watch::Sender<BTreeMap<Namespace, Account>>);

impl Ledger {
    /// The room for imports into the volumes of a namespace. A small archive may unpack to any size.
    pub fn budget(&self, namespace: Namespace) -> Arc<dyn Budget> {
        Arc::new(Room(self.clone(), namespace))
    }

    /// The quota of a namespace, and what it uses on this node.
    pub fn usage(&self, namespace: &Namespace) -> Option<(u64, u64)> {
        self.0.borrow().get(namespace).map(|it| (it.usage.quota, it.usage.total))
    }

    /// Why a task cannot start now.
    pub(crate) fn refusal(&self, namespace: &Namespace, template: &TaskTemplate) -> Option<String> {
        self.0.borrow().get(namespace)?.refusal(namespace, Cleaner::of(template))
    }

    /// Runs `work`, which writes files of the namespace, unless or until the quota is exceeded.
    pub async fn within<T>(
        &self,
        namespace: &Namespace,
        work: impl Future<Output = T>,
    ) -> Result<T, String> {
        let (mut accounts, mut work) = (self.0.subscribe(), Box::pin(work));
        loop {
            let refusal = accounts
                .borrow_and_update()
                .get(namespace)
                .and_then(|it| it.refusal(namespace, None));
            refusal.map_or(Ok(()), Err)?;
            tokio::select! {
                done = &mut work => return Ok(done),
                Ok(()) = accounts.changed() => {}
            }
        }
    }

    /// Why the run of a task was stopped, if the quota was the reason. The task's next run starts afresh.
    pub(crate) fn take_reason(&self, namespace: &Namespace, task: TaskId) -> Option<String> {
        let mut reason = None;
        self.0.send_modify(|all| {
            reason = all.get_mut(namespace).and_then(|it| it.stopped.remove(&task))
        });
        reason
    }

    /// Forgets a namespace that has no quota any more.
    pub fn forget(&self, namespace: &Namespace) {
        self.0.send_modify(|all| drop(all.remove(namespace)));
    }

    /// Records a measurement. Returns the tasks to stop, each with whether it was returned before.
    pub fn record(&self, namespace: &Namespace, usage: &Usage) -> Vec<(TaskId, bool)> {
        let mut stops = Vec::new();
        self.0.send_modify(|all| {
            // Nothing has grown in a first measurement, so a new quota or a new daemon stops no task.
            let first = || Account { usage: usage.clone(), ..Account::default() };
            let account = all.entry(namespace.clone()).or_insert_with(first);
            let before = std::mem::replace(&mut account.usage, usage.clone());
            if !account.has_overrun && account.ceiling.is_some_and(|it| usage.total > it) {
                (account.has_overrun, account.ceiling) = (true, None);
            }
            account.has_overrun &= usage.total > usage.quota;
            let settled =
                (usage.total <= before.total).then(|| usage.total.saturating_add(CLEANERS_BYTES));
            account.ceiling = account.ceiling.or(settled).filter(|_| usage.total > usage.quota);
            account.imported = AtomicU64::new(0);
            account.stopped.retain(|task, _| usage.tasks.contains_key(task));
            for (task, bytes) in &usage.tasks {
                let has_grown = *bytes == UNMEASURABLE || before.tasks.get(task) < Some(bytes);
                if has_grown
                    && let Some(why) = account.refusal(namespace, usage.cleaners.get(task).copied())
                {
                    stops.push((*task, account.stopped.insert(*task, why).is_some()));
                }
            }
        });
        stops
    }
}

#[derive(Debug)]
struct Room(Ledger, Namespace);

impl Budget for Room {
    fn take(&self, bytes: u64) -> bool {
        let Self(Ledger(accounts), namespace) = self;
        if let Some(account) = accounts.borrow().get(namespace) {
            account.imported.fetch_add(bytes, Ordering::Relaxed);
        }
        self.has_room(0)
    }

    fn has_room(&self, bytes: u64) -> bool {
        let Self(Ledger(accounts), namespace) = self;
        accounts.borrow().get(namespace).is_none_or(|it| {
            it.imported.load(Ordering::Relaxed).saturating_add(bytes)
                <= it.usage.quota.saturating_sub(it.usage.total)
        })
    }

    fn invalidate(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_off_tasks_run_above_the_quota_until_they_add_too_much() {
        let (ledger, namespace) = (Ledger::default(), Namespace::default());
        for (mebibytes, expect) in [
            (30_u64, [false, true, true]),
            (40, [false, true, true]),
            (50, [false, false, false]),
            (50, [false, false, true]),
            (70, [false, false, false]),
            (70, [false, false, false]),
            (10, [true, true, true]),
            (30, [false, false, false]),
            (30, [false, true, true]),
        ] {
            let usage = Usage { quota: 20 << 20, total: mebibytes << 20, ..Usage::default() };
            ledger.record(&namespace, &usage);
            let starts = [None, Some(Cleaner::OneOff), Some(Cleaner::Limited)]
                .map(|it| ledger.0.borrow()[&namespace].refusal(&namespace, it).is_none());
            assert_eq!(starts, expect, "{mebibytes}");
        }
    }
}
