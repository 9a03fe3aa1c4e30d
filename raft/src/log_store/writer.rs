//! The sync thread: takes all waiting jobs, syncs once, and notifies their callers.
//!
//! Votes and records pass through one queue, so that a vote never reaches the disk ahead of earlier records. In
//! simulations, a tokio task that uses the simulated clock replaces the thread, so that a simulated crash can also
//! occur between a write and its sync.
//!
//! The thread also stores two positions in the log. The commit position is the newest record that is known to be
//! committed. The high-water mark is the newest record that is known to be durable.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::IOFlushed;
use swarm_file::blocking::Blocking;
use swarm_net::task::TaskGroup;
use swarm_state::mistake::{Mistake, plant, planted};
use swarm_state::store::{SyncHandle, VoteTable};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::table_access::User;
use crate::types::Types;

/// Maximum number of requests that wait for the disk. When the queue is full, openraft's core has to wait.
const QUEUE: usize = 1024;
/// Interval at which openraft's core checks whether a full queue has room again.
const FULL_RETRY: Duration = Duration::from_millis(1);
/// Idle time after which the log's high-water mark is saved. Saving the mark needs an additional sync.
const QUIET: Duration = Duration::from_secs(1);
/// Idle time after which the commit position is written, without a sync. This time is long enough for the other
/// nodes to acknowledge the newest records. If the node is killed soon after responding to a client, it therefore
/// still knows at its next start that the client's command was committed.
const ANSWERED: Duration = Duration::from_millis(20);
/// Number of batches after which the commit position is written, even if the disk was never idle.
const BATCHES: u32 = 64;
/// The high-water mark and the commit position are saved after this time even if the disk is never idle. After a
/// power cut, the node therefore still knows about all commits except the most recent ones.
const BUSY: Duration = Duration::from_secs(5);

/// Duration of a simulated sync. The sync takes longer than a round trip, so that a simulated power cut can expose
/// a bug that acknowledges records before they are synced.
const SIMULATED_SYNC: Duration = Duration::from_millis(8);

pub(super) enum Job {
    Flush(IOFlushed<Types>),
    Vote(Bytes, oneshot::Sender<io::Result<()>>),
}

/// Makes the log and the vote durable.
pub(super) enum Writer {
    /// A thread, which exits when this value is dropped.
    Thread(SyncSender<Job>),
    /// A task, which ends when this value is dropped. The group owns the task.
    Task(mpsc::Sender<Job>, #[expect(dead_code, reason = "owns the task")] TaskGroup),
}

/// Writes that are postponed until the disk is idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Postponed {
    Nothing,
    /// The commit position is written next, and the high-water mark after that.
    Note,
    /// The high-water mark.
    Mark,
}

impl Progress {
    fn new() -> Self {
        Self { postponed: Postponed::Nothing, batches: 0, marked: Instant::now() }
    }
}

impl Postponed {
    fn quiet(self) -> Duration {
        match self {
            Self::Nothing => Duration::MAX,
            Self::Note => ANSWERED,
            Self::Mark => QUIET,
        }
    }
}

/// What the thread remembers from one batch to the next.
#[derive(Debug)]
struct Progress {
    postponed: Postponed,
    batches: u32,
    /// When the high-water mark was last saved, or the disk was last idle.
    marked: Instant,
}

/// The tables to which the thread writes.
pub(super) struct Disk {
    log: SyncHandle,
    vote: VoteTable,
    _user: User,
}

impl Writer {
    pub(super) fn start(
        log: SyncHandle,
        vote: VoteTable,
        work: Blocking,
        user: User,
    ) -> io::Result<Self> {
        let disk = Disk { log, vote, _user: user };
        match work {
            Blocking::Inline => {
                let (jobs, waiting) = mpsc::channel(QUEUE);
                let tasks = TaskGroup::new();
                tasks.spawn("raft log", disk.serve_simulated(waiting));
                Ok(Self::Task(jobs, tasks))
            }
            Blocking::Threads => {
                let (jobs, waiting) = sync_channel(QUEUE);
                let thread = std::thread::Builder::new().name("raft-log".into());
                thread.spawn(move || disk.serve(&waiting))?;
                Ok(Self::Thread(jobs))
            }
        }
    }

    /// Calls `flushed` once everything that was appended so far is durable.
    pub(super) async fn flush(&self, flushed: IOFlushed<Types>) -> io::Result<()> {
        match self {
            Self::Thread(jobs) => send(jobs, Job::Flush(flushed)).await,
            Self::Task(jobs, _) => jobs.send(Job::Flush(flushed)).await.map_err(|_ended| ended()),
        }
    }

    /// Returns once the vote and all previously appended records are durable.
    pub(super) async fn save_vote(&self, vote: Bytes) -> io::Result<()> {
        let (tell, told) = oneshot::channel();
        match self {
            Self::Thread(jobs) => send(jobs, Job::Vote(vote, tell)).await?,
            Self::Task(jobs, _) => {
                jobs.send(Job::Vote(vote, tell)).await.map_err(|_ended| ended())?;
            }
        }
        told.await.map_err(|_ended| ended())?
    }
}

/// Queues a job. A full queue blocks the core, and therefore all proposals.
async fn send(jobs: &SyncSender<Job>, mut job: Job) -> io::Result<()> {
    loop {
        job = match jobs.try_send(job) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Disconnected(_job)) => return Err(ended()),
            Err(TrySendError::Full(job)) => job,
        };
        sleep(FULL_RETRY).await;
    }
}

impl Disk {
    fn sync(&self) -> io::Result<()> {
        if planted(Mistake::SkipSync) {
            return Ok(());
        }
        self.log.sync()?;
        Ok(())
    }

    /// Runs in the thread until the store is dropped.
    fn serve(self, jobs: &Receiver<Job>) {
        let mut progress = Progress::new();
        loop {
            let first = match progress.postponed {
                Postponed::Nothing => jobs.recv().map_err(RecvTimeoutError::from),
                postponed @ (Postponed::Note | Postponed::Mark) => {
                    jobs.recv_timeout(postponed.quiet())
                }
            };
            match first {
                Ok(first) => {
                    let waiting: Vec<_> = std::iter::once(first).chain(jobs.try_iter()).collect();
                    self.work_off(waiting, &mut progress);
                }
                Err(RecvTimeoutError::Timeout) => self.write_postponed(&mut progress),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        self.save_mark(&mut progress);
    }

    /// The same as [`Disk::serve`], for the task that replaces the thread in simulations.
    async fn serve_simulated(self, mut jobs: mpsc::Receiver<Job>) {
        let mut progress = Progress::new();
        loop {
            let mut waiting = Vec::new();
            let taken = jobs.recv_many(&mut waiting, QUEUE);
            match timeout(progress.postponed.quiet(), taken).await {
                Ok(0) => break,
                Ok(_) => {
                    sleep(SIMULATED_SYNC).await;
                    self.work_off(waiting, &mut progress);
                }
                Err(_quiet) => self.write_postponed(&mut progress),
            }
        }
        self.save_mark(&mut progress);
    }

    /// Does one postponed write.
    fn write_postponed(&self, progress: &mut Progress) {
        progress.postponed = match progress.postponed {
            Postponed::Note => {
                self.note();
                Postponed::Mark
            }
            Postponed::Mark | Postponed::Nothing => {
                self.save_mark(progress);
                Postponed::Nothing
            }
        };
    }

    fn save_vote(&self, vote: &[u8]) -> io::Result<()> {
        if planted(Mistake::ForgetVote) {
            return Ok(());
        }
        self.vote.save(vote)?;
        Ok(())
    }

    fn note(&self) {
        if let Err(error) = self.log.hint_committed() {
            tracing::debug!(%error, "commit position not written; the next high-water mark includes it");
        }
    }

    /// Syncs once for all waiting jobs, then writes the votes.
    fn work_off(&self, waiting: Vec<Job>, progress: &mut Progress) {
        progress.batches = (progress.batches + 1) % BATCHES;
        if progress.batches == 0 {
            self.note();
        }
        let synced = self.sync();
        let mut voted = false;
        for job in waiting {
            match job {
                Job::Flush(flushed) => flushed.io_completed(repeat(&synced)),
                Job::Vote(vote, tell) => {
                    let saved = repeat(&synced).and_then(|()| self.save_vote(&vote));
                    voted |= saved.is_ok();
                    // The receiver is gone if the core has stopped meanwhile.
                    drop(tell.send(saved));
                }
            }
        }
        plant(Mistake::ForgetVote, &mut voted, false);
        if voted && let Err(error) = self.vote.witness() {
            tracing::warn!(
                %error,
                "cannot note the new vote in the agent's table; saving the next vote does this and takes longer"
            );
        }
        match progress.postponed {
            Postponed::Nothing => progress.marked = Instant::now(),
            Postponed::Note | Postponed::Mark if progress.marked.elapsed() >= BUSY => {
                self.save_mark(progress)
            }
            Postponed::Note | Postponed::Mark => {}
        }
        progress.postponed = Postponed::Note;
    }

    fn save_mark(&self, progress: &mut Progress) {
        progress.marked = Instant::now();
        if let Err(error) = self.log.save_high_water() {
            tracing::warn!(%error, "high-water mark not saved; the older one stays valid");
        }
    }
}

/// Copies one result for several callers.
fn repeat(result: &io::Result<()>) -> io::Result<()> {
    result.as_ref().map(|&()| ()).map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

fn ended() -> io::Error {
    io::Error::other("the thread that writes the log has ended")
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use openraft::entry::RaftEntry as _;
    use openraft::storage::RaftLogStorage as _;
    use swarm_state::store::disk::MemDisk;
    use swarm_state::store::{LogOptions, Store};

    use super::*;
    use crate::log_store::LogStore;
    use crate::table_access::users;
    use crate::types::{Entry, Payload, log_id};

    fn open(disk: &Arc<MemDisk>) -> LogStore {
        let store = Store::open_on(disk.clone(), Path::new("/data"), LogOptions::default());
        let (store, (user, _)) = (store.expect("a sound disk"), users());
        let opened = LogStore::open(store.log, store.vote, store.meta, Blocking::Inline, user);
        opened.expect("readable")
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_power_cut_under_steady_load_only_the_last_commits_are_unknown() {
        let (disk, pause) = (Arc::new(MemDisk::new(7)), Duration::from_millis(100));
        let mut log = open(&disk);
        for index in 0..200 {
            let id = log_id(1, index);
            let entry = Entry::new(id, Payload::Blank);
            log.append([entry], IOFlushed::noop()).await.expect("appended");
            sleep(pause).await;
            log.save_committed(Some(id)).await.expect("noted");
        }
        disk.crash();
        drop(log);
        let known =
            open(&disk).read_committed().await.expect("readable").expect("a position").index;
        let lost = pause * u32::try_from(200 - known).expect("few");
        assert!(lost <= BUSY + pause * 2, "the commits of the last {lost:?} are forgotten");
    }
}
