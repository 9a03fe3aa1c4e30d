//! The log file of a background daemon. This module opens the log, finds the reason for a failure in it, and
//! limits its size.

use std::convert::Infallible;
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_node::setup::directory_lock::DAEMON_LOG;
use swarm_runtime::blocking::Blocking;
use tokio::time::sleep;

use super::launch::open_log;
use crate::exit::Failure;
use crate::output::warning;

/// The variable with which a systemd unit tells its program to write to the log. It is not an option, because an
/// older program must still start in the unit after a downgrade.
pub(super) const TO_FILE: &str = "SWARM_LOG_TO_FILE";

/// Maximum size of the log in bytes. Beyond this size, the oldest lines are removed.
const BYTES_MAX: u64 = 8 << 20;
/// Number of bytes that are kept when the log is shortened.
const BYTES_KEPT: u64 = 2 << 20;
/// Time between two checks of the size.
const LOOK_PAUSE: Duration = Duration::from_secs(60);

/// Number of bytes that are read from the end of the log.
const TAIL: u64 = 16 * 1024;
/// Number of lines that are shown if the log contains no error.
const LINES: usize = 3;

/// Directs stderr to the log if the unit asks for that. If systemd opened the log itself, the unit would fail
/// wherever SELinux forbids that, and on a read-only disk. Without the log, the output stays in the journal.
///
/// # Errors
/// When the data directory is missing. systemd then starts the program again, until the disk is mounted.
pub(crate) fn take_stderr(data_dir: &Path) -> Result<(), Failure> {
    if std::env::var_os(TO_FILE).is_none_or(|value| value != "1") {
        return Ok(());
    }
    match open_log(data_dir) {
        Ok(log) => rustix::stdio::dup2_stderr(log)
            .map_err(|error| Failure::failed(format!("cannot write to {DAEMON_LOG}: {error}"))),
        Err(failure) if !data_dir.exists() => Err(failure),
        Err(failure) => {
            warning(&format!("{failure}; the log continues here"));
            Ok(())
        }
    }
}

/// The last error in the log of this data directory. If the log has no error, returns its last lines. Empty if
/// there is no log.
pub(crate) fn last_error(data_dir: &Path) -> String {
    let read = || -> io::Result<Vec<u8>> {
        let mut file = File::open(data_dir.join(DAEMON_LOG))?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(TAIL)))?;
        let mut bytes = Vec::new();
        file.take(TAIL).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = read().unwrap_or_default();
    pick(&String::from_utf8_lossy(&bytes))
}

/// Shortens the log in this data directory whenever it is too long.
pub(crate) async fn keep_short(data_dir: &Path) -> Infallible {
    let path = data_dir.join(DAEMON_LOG);
    loop {
        let log: PathBuf = path.clone();
        let cut = Blocking::Threads.run(move || cut(&log, BYTES_MAX, BYTES_KEPT)).await;
        match cut {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, path = %path.display(), "cannot truncate the log");
            }
            Ok(()) | Err(_) => {}
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// Removes the oldest lines of a log with more than `most` bytes, so that about `kept` bytes are left. A daemon
/// that has the log open can continue to append to the log.
fn cut(path: &Path, most: u64, kept: u64) -> io::Result<()> {
    let mut log = OpenOptions::new().read(true).append(true).open(path)?;
    let length = log.metadata()?.len();
    if length <= most {
        return Ok(());
    }
    log.seek(SeekFrom::Start(length - kept))?;
    let mut end = Vec::new();
    (&log).take(kept).read_to_end(&mut end)?;
    let whole = end.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    log.set_len(0)?;
    log.write_all(&end[whole..])
}

fn pick(text: &str) -> String {
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    if let Some(error) = lines.iter().rev().find_map(|line| line.strip_prefix("error: ")) {
        return error.to_owned();
    }
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_its_last_whole_lines() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(DAEMON_LOG);
        let text: String = (100..200).map(|number| format!("line {number}\n")).collect();
        std::fs::write(&path, &text).expect("written");
        // This handle stands in for a daemon that has the log open.
        let mut daemon = OpenOptions::new().append(true).open(&path).expect("is there");
        let read = || std::fs::read_to_string(&path).expect("is text");
        cut(&path, 900, 30).expect("is short enough");
        assert_eq!(read(), text);
        cut(&path, 899, 30).expect("is cut");
        daemon.write_all(b"line 200\n").expect("can still append");
        assert_eq!(read(), "line 197\nline 198\nline 199\nline 200\n");
    }

    #[test]
    fn the_last_error_is_picked() {
        assert_eq!(pick("INFO a\nerror: one\nerror: two\n"), "two");
        assert_eq!(pick("a\nb\n\nc\nd\n"), "b\nc\nd");
        assert_eq!(pick(""), "");
    }
}
