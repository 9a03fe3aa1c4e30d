//! The handle through which the scan and the senders of all sinks share a node's buffer.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use swarm_file::blocking::Blocking;
use swarm_model::clock::Clock;
use swarm_model::id::{ObjectId, TaskId};
use swarm_model::log_sink::LogSinks;
use swarm_model::units::Timestamp;
use swarm_runtime::logs::{LogStore, Spool};
use tokio::sync::watch;

use crate::buffer::{Buffer, sink_path};
use crate::journal;
use crate::progress::{Progress, SinkStatus};
use crate::record::Origin;

/// Ships the logs of one node. It does nothing until its methods are called.
#[derive(Debug)]
pub struct Shipper {
    logs: LogStore,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) work: Blocking,
    buffer: Arc<Mutex<Buffer>>,
    /// A copy that can be read while the buffer waits for the disk.
    status: watch::Sender<Vec<SinkStatus>>,
    /// Changes when a scan has found work.
    pub(crate) news: watch::Sender<()>,
}

impl Shipper {
    /// A shipper for the rings in `logs`.
    pub fn new(logs: LogStore, clock: Arc<dyn Clock>, work: Blocking) -> Self {
        let buffer = Arc::new(Mutex::new(Buffer::new(&logs)));
        let (status, news) = Default::default();
        Self { logs, clock, work, buffer, status, news }
    }

    /// The state of each sink on this node.
    pub fn status(&self) -> Vec<SinkStatus> {
        self.status.borrow().clone()
    }

    /// The path for a file that is removed with its sink.
    pub fn file_of(&self, sink: ObjectId, suffix: &str) -> PathBuf {
        sink_path(&Spool::of(self.logs.dirs().0), sink, suffix)
    }

    /// Adopts `sinks`, looks for new lines, and keeps the buffer within its limit. Call it every second.
    pub async fn scan(
        &self,
        sinks: Arc<LogSinks>,
        origins: impl Fn(TaskId) -> Option<Origin> + Send + 'static,
    ) {
        let scan = move |buffer: &mut Buffer, now| {
            buffer.scan(&sinks, &origins, now);
            buffer.sinks.values().any(Progress::has_work)
        };
        if self.with(scan).await {
            self.news.send_replace(());
        }
    }

    /// Stores the cursors, so that the next daemon repeats no line.
    pub async fn save(&self) {
        self.with(Buffer::save).await;
    }

    /// Removes everything that was kept for sinks.
    pub async fn clear(&self) {
        let logs = self.logs.clone();
        let clear = move |buffer: &mut Buffer, _now| {
            *buffer = Buffer::new(&logs);
            let (dir, spool) = (logs.dirs().0, Spool::of(logs.dirs().0));
            for kind in journal::KINDS {
                fs::remove_dir_all(dir.join(kind.name())).ok();
            }
            // A supervisor may add one more file during the first attempt.
            fs::remove_dir_all(&spool.dir).or_else(|_raced| fs::remove_dir_all(&spool.dir)).ok();
        };
        self.with(clear).await;
    }

    pub(crate) async fn with<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Buffer, Timestamp) -> T + Send + 'static,
    ) -> T {
        let (buffer, status, now) = (self.buffer.clone(), self.status.clone(), self.clock.now());
        let locked = move || {
            let mut buffer = buffer.lock().unwrap_or_else(PoisonError::into_inner);
            let result = change(&mut buffer, now);
            status.send_replace(buffer.sinks.values().map(|it| it.status(now)).collect());
            result
        };
        self.work.run(locked).await
    }
}
