//! Writes the audit log in the background. A request never waits for it.
//!
//! Entries that fit neither the queue nor the disk are counted, and a later line has their number.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use swarm_file::blocking::Blocking;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::entry::{AuditEntry, AuditResult, LOGIN};
use super::files::{ACTIONS, OVERFLOW, REFUSALS, Series};
use super::repeats::Repeats;

/// Maximum number of entries that wait. Refusals may take half of them.
const WAITING_MAX: usize = 8192;
/// The entries of this time are written together.
pub const BATCH: Duration = Duration::from_millis(50);
/// Repeated refusals are counted for this time.
const PERIOD: Duration = Duration::from_secs(10);
/// The period of the budgets. Each connection logs in, so a credential's login from one address is also recorded
/// only once in this time.
const HOUR: Duration = Duration::from_secs(3600);
/// The entries of one caller in [`ACTIONS`] per hour. No caller can therefore displace the last four days.
const BUDGET: usize = 1000;
/// Maximum number of logins that are remembered.
const LOGINS_MAX: usize = 4096;

/// Adds entries to the audit log.
#[derive(Debug, Clone)]
pub struct AuditLog {
    queue: mpsc::Sender<AuditEntry>,
    lost: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Writer {
    data_dir: PathBuf,
    node: String,
    lost: Arc<AtomicU64>,
    repeats: Repeats,
    /// When the login was recorded, by credential and address.
    logins: BTreeMap<(String, String), Instant>,
    /// The number of each caller's entries, and the end of the hour in which they count.
    spent: BTreeMap<String, (usize, Instant)>,
}

fn is_refusal(entry: &AuditEntry) -> bool {
    matches!(entry.result, AuditResult::Denied | AuditResult::Failed)
        // Anyone can abandon a request before it proposes anything.
        || entry.result == AuditResult::Unknown && entry.object.is_empty()
}

impl AuditLog {
    /// The log of the node with the host name `node`, and the task that writes it until `stop`.
    pub fn new(
        data_dir: PathBuf,
        node: String,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()>) {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        let writer = Writer { data_dir, node, ..Writer::default() };
        (Self { queue, lost: writer.lost.clone() }, writer.run(waiting, stop))
    }

    /// Records one request. The log fills in the node and the count.
    pub fn record(&self, mut entry: AuditEntry) {
        entry.count = 1;
        entry.shorten();
        let is_crowded = is_refusal(&entry) && self.queue.capacity() < WAITING_MAX / 2;
        if is_crowded || self.queue.try_send(entry).is_err() {
            self.lost.fetch_add(1, Relaxed);
        }
    }
}

impl Writer {
    async fn run(mut self, mut waiting: mpsc::Receiver<AuditEntry>, stop: CancellationToken) {
        let (mut period_end, mut is_last) = (Instant::now(), false);
        while !is_last {
            let first = tokio::select! {
                Some(entry) = waiting.recv() => Some(entry),
                () = sleep_until(period_end), if !self.repeats.is_empty() => None,
                () = stop.cancelled() => None,
            };
            is_last = stop.run_until_cancelled(sleep(BATCH)).await.is_none();
            let now = Instant::now();
            if self.repeats.is_empty() {
                period_end = now + PERIOD;
            }
            let more = std::iter::from_fn(|| waiting.try_recv().ok()).take(WAITING_MAX);
            let (mut refusals, mut actions): (Vec<_>, _) =
                first.into_iter().chain(more).partition(is_refusal);
            actions.retain(|it| it.verb != LOGIN || self.is_new_login(it, now));
            refusals.retain(|it| self.repeats.is_new(it));
            if is_last || now >= period_end {
                refusals.extend(self.repeats.take());
            }
            let overflow = self.take_overflow(&mut actions, now);
            self.append(ACTIONS, actions).await;
            self.append(OVERFLOW, overflow).await;
            self.append(REFUSALS, refusals).await;
        }
    }

    /// Removes the entries that are over their caller's budget. A line in `actions` marks the first of them.
    fn take_overflow(&mut self, actions: &mut Vec<AuditEntry>, now: Instant) -> Vec<AuditEntry> {
        self.spent.retain(|_, (_, end)| now < *end);
        let is_over = |it: &AuditEntry| self.spent.get(&it.caller).is_some_and(|it| it.0 > BUDGET);
        if actions.iter().all(is_over) {
            return std::mem::take(actions);
        }
        let mut overflow = Vec::new();
        for entry in std::mem::take(actions) {
            let (spent, _end) = self.spent.entry(entry.caller.clone()).or_insert((0, now + HOUR));
            if *spent == BUDGET {
                actions.push(AuditEntry { verb: "overflow".into(), count: 0, ..entry.clone() });
            }
            if *spent < BUDGET { &mut *actions } else { &mut overflow }.push(entry);
            *spent += 1;
        }
        overflow
    }

    fn is_new_login(&mut self, entry: &AuditEntry, now: Instant) -> bool {
        let key = (entry.credential.clone(), entry.address.clone());
        if self.logins.get(&key).is_some_and(|at| now < *at + HOUR) {
            return false;
        }
        if self.logins.len() >= LOGINS_MAX {
            self.logins.clear();
        }
        self.logins.insert(key, now);
        true
    }

    async fn append(&self, series: Series, mut entries: Vec<AuditEntry>) {
        let Some(time) = entries.first().map(|it| it.time) else { return };
        let lost = self.lost.swap(0, Relaxed);
        if lost > 0 {
            entries.push(AuditEntry {
                time,
                verb: "lost".into(),
                count: lost,
                ..Default::default()
            });
        }
        let count = entries.iter().map(|it| it.count).sum();
        let (dir, node) = (self.data_dir.clone(), self.node.clone());
        let append = move || {
            entries.iter_mut().for_each(|it| it.node.clone_from(&node));
            (series.append(&dir, &entries), entries)
        };
        // The entries are freed here, where the next requests can reuse their memory.
        if let (Err(error), _entries) = Blocking::Threads.run(append).await {
            self.lost.fetch_add(count, Relaxed);
            if lost == 0 {
                tracing::warn!(%error, "cannot write the audit log: requests are only counted");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_caller_overflows_alone_and_for_an_hour() {
        let (mut writer, now) = (Writer::default(), Instant::now());
        let mut spend = |caller: &str, count, at| {
            let mut actions =
                vec![AuditEntry { caller: caller.into(), ..Default::default() }; count];
            (writer.take_overflow(&mut actions, at).len(), actions.len())
        };
        assert_eq!(spend("a", BUDGET + 5, now), (5, BUDGET + 1));
        assert_eq!(
            [spend("a", 1, now), spend("b", 1, now), spend("a", 1, now + HOUR)],
            [(1, 0), (0, 1), (0, 1)]
        );
    }

    #[test(one_thread)]
    async fn entries_that_cannot_be_written_are_counted_in_a_later_line() {
        let dir = tempfile::tempdir().unwrap();
        let writer = Writer { data_dir: dir.path().join("later"), ..Writer::default() };
        let entry = AuditEntry { verb: "create".into(), count: 1, ..Default::default() };
        writer.append(ACTIONS, vec![entry.clone(); 2]).await;
        writer.append(ACTIONS, vec![entry.clone()]).await;
        std::fs::create_dir(&writer.data_dir).unwrap();
        writer.append(ACTIONS, vec![entry]).await;
        let found = ACTIONS.search(&writer.data_dir, &Default::default()).unwrap();
        let found: Vec<_> = found.iter().map(|it| (it.verb.as_str(), it.count)).collect();
        assert_eq!(found, [("create", 1), ("lost", 3)]);
    }
}
