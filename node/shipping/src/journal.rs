//! Copies of the daemon's log, the audit log and the events, in rings like those of tasks.
//!
//! The rings exist only while the cluster has a sink. Their writers belong to the process, as its log does. All
//! functions block on the disk, and none may log.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::clock::Clock;
use swarm_model::log_sink::LogKind;
use swarm_model::units::Bytes;
use swarm_runtime::logs::{LogLimits, LogStream, LogWriter, Spool};

pub(crate) const KINDS: [LogKind; 3] = [LogKind::Daemon, LogKind::Audit, LogKind::Events];
/// A ring of one file is never compressed or synced, so a rotation does not delay the caller.
const LIMITS: LogLimits = LogLimits { max_file: Bytes(1 << 20), max_files: 1 };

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
}

/// Closes the rings.
pub fn close() {
    writers().clear();
}

/// Whether lines are kept.
pub fn is_open() -> bool {
    !writers().is_empty()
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
        write(LogKind::Daemon, line.trim_ascii_start());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
