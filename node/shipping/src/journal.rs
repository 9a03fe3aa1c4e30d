//! Copies of the daemon's log, the audit log and the events, in rings like those of tasks.
//!
//! The rings exist only while the cluster has a sink. Their writers belong to the process, as its log does.
//! Opening, closing and writing block on the disk, and may not log.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::clock::Clock;
use swarm_model::log_sink::LogKind;
use swarm_model::units::Bytes;
use swarm_runtime::logs::{LogLimits, LogStream, LogWriter, Spool};

pub(crate) const KINDS: [LogKind; 3] = [LogKind::Daemon, LogKind::Audit, LogKind::Events];
/// A ring of one file is never compressed or synced, so a rotation does not delay the caller.
const LIMITS: LogLimits = LogLimits { max_file: Bytes(1 << 20), max_files: 1 };
/// The number of the daemon's lines that can wait for the disk.
const WAITING_MAX: usize = 1024;

/// The daemon's lines that found the queue full.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// The way to the thread that writes the daemon's lines, so that a stalled disk stalls no thread that logs.
fn queue() -> MutexGuard<'static, Option<SyncSender<Vec<u8>>>> {
    static QUEUE: Mutex<Option<SyncSender<Vec<u8>>>> = Mutex::new(None);
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn write_queued(lines: Receiver<Vec<u8>>) {
    for mut line in lines {
        if let lost @ 1.. = DROPPED.swap(0, Relaxed) {
            line.extend(
                format!("WARN [swarm] {lost} lines lost: the node's disk is too slow\n").bytes(),
            );
        }
        write(LogKind::Daemon, &line);
    }
}

fn writers() -> MutexGuard<'static, BTreeMap<LogKind, LogWriter>> {
    static WRITERS: Mutex<BTreeMap<LogKind, LogWriter>> = Mutex::new(BTreeMap::new());
    WRITERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Opens the rings, if `logs` has a spool and the disk takes them.
pub fn open(logs: &Path, clock: &Arc<dyn Clock>) {
    let mut writers = writers();
    if Spool::of(logs).dir.exists() {
        let open = |kind: LogKind| {
            Some((kind, LogWriter::open(logs.join(kind.name()), LIMITS, clock.clone()).ok()?))
        };
        *writers = KINDS.into_iter().map(open).collect::<Option<_>>().unwrap_or_default();
    }
    if !writers.is_empty() {
        let (sender, lines) = sync_channel(WAITING_MAX);
        let thread =
            std::thread::Builder::new().name("journal".to_owned()).spawn(|| write_queued(lines));
        *queue() = thread.ok().map(|_ends_with_the_queue| sender);
    }
}

/// Closes the rings.
pub fn close() {
    *queue() = None;
    writers().clear();
}

/// Whether lines are kept.
pub fn is_open() -> bool {
    queue().is_some()
}

/// Appends lines, each with its line feed.
pub fn write(kind: LogKind, lines: &[u8]) {
    if let Some(writer) = writers().get_mut(&kind) {
        writer.push(LogStream::Stdout, lines);
        writer.flush();
    }
}

/// The writer for the daemon's logger, which passes one line at a time, beginning with its level.
#[derive(Debug)]
pub struct DaemonLog;

impl io::Write for DaemonLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if queue().as_ref().is_some_and(|it| it.try_send(line.trim_ascii_start().to_vec()).is_err())
        {
            DROPPED.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
