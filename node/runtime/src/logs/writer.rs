//! Writes one task's output into the task's ring, which is a directory of rotated log files. The writer splits the
//! output into lines, adds timestamps, and rotates and compresses the files.
//!
//! The writer is synchronous and runs in the supervisor. Lines are lost only if the disk refuses them, and lost
//! lines are counted. A task that writes too much is slowed down by back-pressure. Only compressed files are
//! synced, so a power cut may lose the last lines.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use swarm_model::clock::Clock;
use swarm_model::units::Timestamp;

use super::line::{self, LogLimits, LogStream, MAX_LINE};
use super::pod_links;
use super::ring::{self, Segment};
use super::spool;

/// Buffered records are written when they reach this size.
const BATCH: usize = 256 * 1024;
/// A file is never rotated before it reaches this size.
const MIN_FILE: u64 = 128 * 1024;
/// How many files of short runs take the place of one full file.
const RUNS_PER_FILE: u64 = 32;

/// The writer of one task's ring.
#[derive(Debug)]
pub struct LogWriter {
    dir: PathBuf,
    max_file: u64,
    max_files: u64,
    /// Whether all output is discarded.
    is_off: bool,
    clock: Arc<dyn Clock>,
    sequence: u64,
    file: File,
    /// Size of `file` in bytes.
    size: u64,
    /// For each stream, the first part of a line whose end has not been read yet.
    unfinished: [Vec<u8>; 2],
    /// Encoded records, and their number.
    batch: Vec<u8>,
    batch_lines: u64,
    stamp: (Timestamp, Vec<u8>),
    /// Number of lines that the disk refused since the last successful write.
    lost: u64,
    /// Whether the file ends in the middle of a record.
    torn: bool,
}

impl LogWriter {
    /// Starts a new file in `dir` after the existing ones.
    ///
    /// # Errors
    /// When the directory or the file cannot be created.
    pub fn open(dir: PathBuf, limits: LogLimits, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let is_new = DirBuilder::new().mode(0o700).create(&dir).is_ok();
        let sequence = if is_new { 1 } else { next_sequence(&dir)? };
        let file = create(&dir, sequence)?;
        let now = clock.now();
        let writer = Self {
            max_file: limits.max_file.0.max(MIN_FILE),
            max_files: u64::from(limits.max_files.max(1)),
            is_off: limits.is_off(),
            clock,
            sequence,
            file,
            size: 0,
            unfinished: [Vec::new(), Vec::new()],
            batch: Vec::new(),
            batch_lines: 0,
            stamp: (now, now.to_string().into_bytes()),
            lost: 0,
            torn: false,
            dir,
        };
        if !is_new {
            writer.prune();
        }
        Ok(writer)
    }

    /// Adds a chunk of raw output. The next [`Self::flush`] writes the chunk, except for an incomplete last line.
    pub fn push(&mut self, stream: LogStream, mut bytes: &[u8]) {
        self.restamp();
        let unfinished = stream as usize;
        while let Some(feed) = bytes.iter().position(|byte| *byte == b'\n') {
            let mut start = std::mem::take(&mut self.unfinished[unfinished]);
            let (rest, behind) = (&bytes[..feed], &bytes[feed + 1..]);
            if start.is_empty() {
                self.record_line(stream, rest);
            } else {
                start.extend_from_slice(rest);
                self.record_line(stream, &start);
                start.clear();
                self.unfinished[unfinished] = start;
            }
            bytes = behind;
        }
        let mut start = std::mem::take(&mut self.unfinished[unfinished]);
        start.extend_from_slice(bytes);
        while start.len() > MAX_LINE {
            self.record(stream, true, &start[..MAX_LINE]);
            start.drain(..MAX_LINE);
        }
        self.unfinished[unfinished] = start;
    }

    /// Adds one complete line, even between two parts of another line of the same stream.
    pub fn push_line(&mut self, stream: LogStream, text: &[u8]) {
        self.restamp();
        self.record_line(stream, text);
    }

    /// Writes all complete lines to the file, so that followers see them.
    pub fn flush(&mut self) {
        if self.batch.is_empty() {
            return;
        }
        if self.size > 0 && self.size + self.batch.len() as u64 > self.max_file {
            self.rotate();
        }
        if self.torn {
            self.batch.insert(0, b'\n');
        }
        match write_counted(&mut self.file, &self.batch) {
            Ok(()) => {
                self.size += self.batch.len() as u64;
                (self.torn, self.lost) = (false, 0);
            }
            Err((written, _refused)) => {
                self.size += written as u64;
                self.torn |= written > 0;
                self.lost += self.batch_lines;
            }
        }
        self.batch.clear();
        self.batch_lines = 0;
        if self.lost > 0 {
            let note = format!("[swarm] {} lines lost: cannot write to the node's disk", self.lost);
            line::encode_head(&mut self.batch, &self.stamp.1, LogStream::Stderr, false);
            self.batch.extend_from_slice(note.as_bytes());
            self.batch.push(b'\n');
        }
    }

    /// Writes incomplete lines, too, and tells followers that no more lines follow.
    pub fn finish(mut self) {
        self.restamp();
        for stream in [LogStream::Stdout, LogStream::Stderr] {
            let rest = std::mem::take(&mut self.unfinished[stream as usize]);
            if !rest.is_empty() {
                self.record_line(stream, &rest);
            }
        }
        self.flush();
        // If this fails, a follower waits until its client disconnects.
        ring::mark_end(&self.dir).ok();
    }

    fn restamp(&mut self) {
        let now = self.clock.now();
        if now != self.stamp.0 {
            self.stamp = (now, now.to_string().into_bytes());
        }
    }

    fn record_line(&mut self, stream: LogStream, mut text: &[u8]) {
        while text.len() > MAX_LINE {
            self.record(stream, true, &text[..MAX_LINE]);
            text = &text[MAX_LINE..];
        }
        self.record(stream, false, text);
    }

    fn record(&mut self, stream: LogStream, partial: bool, text: &[u8]) {
        if self.is_off {
            return;
        }
        line::encode_head(&mut self.batch, &self.stamp.1, stream, partial);
        self.batch.extend_from_slice(text);
        self.batch.push(b'\n');
        self.batch_lines += 1;
        if self.batch.len() >= BATCH {
            self.flush();
        }
    }

    /// Compresses the current file and starts the next one. If the new file cannot be created, writing continues
    /// in the current file. If compressing fails, the uncompressed file stays.
    fn rotate(&mut self) {
        let old = Segment { sequence: self.sequence, packed: false };
        if self.max_files > 1 && !pod_links::are_collected(&self.dir) {
            self.pack(old).ok();
        }
        match create(&self.dir, self.sequence + 1) {
            Ok(file) => {
                (self.file, self.size, self.torn) = (file, 0, false);
                self.sequence += 1;
            }
            Err(_refused) => {
                // Readers would take the compressed copy for the complete file.
                fs::remove_file(Segment { packed: true, ..old }.path(&self.dir)).ok();
                return;
            }
        }
        if (Segment { packed: true, ..old }).path(&self.dir).exists() {
            fs::remove_file(old.path(&self.dir)).ok();
        }
        self.prune();
    }

    fn pack(&self, segment: Segment) -> io::Result<()> {
        let target = Segment { packed: true, ..segment }.path(&self.dir);
        let temporary = self.dir.join("packing");
        let packed = || -> io::Result<()> {
            let mut to = GzEncoder::new(ring::create(&temporary)?, Compression::fast());
            io::copy(&mut File::open(segment.path(&self.dir))?, &mut to)?;
            to.finish()?.sync_data()?;
            fs::rename(&temporary, &target)
        };
        packed().inspect_err(|_refused| {
            fs::remove_file(&temporary).ok();
        })
    }

    /// Removes the oldest files. The short file of an earlier run counts by its size, so that a few restarts do
    /// not push out the output of the first crash.
    fn prune(&self) {
        let (room, mut used) = (self.max_file.saturating_mul(self.max_files - 1), 0_u64);
        let segments = ring::segments(&self.dir).unwrap_or_default();
        for segment in segments.into_iter().rev().filter(|it| it.sequence < self.sequence) {
            let plain = fs::metadata(segment.path(&self.dir)).ok().filter(|_| !segment.packed);
            let size = plain.map_or(self.max_file, |file| file.len());
            used = used.saturating_add(size.clamp(self.max_file / RUNS_PER_FILE, self.max_file));
            if used > room {
                spool::rescue(&self.dir, segment.sequence);
                for packed in [false, true] {
                    fs::remove_file(Segment { packed, ..segment }.path(&self.dir)).ok();
                }
            }
        }
    }
}

/// Prepares a directory that may have files of earlier runs. Returns the sequence number for the next segment.
fn next_sequence(dir: &Path) -> io::Result<u64> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    ring::clear_end(dir)?;
    // An empty file is used again, so that failed starts do not push earlier output out of the ring.
    let is_empty = |it: &Segment| fs::metadata(it.path(dir)).is_ok_and(|file| file.len() == 0);
    let next = |newest: &Segment| newest.sequence + u64::from(newest.packed || !is_empty(newest));
    Ok(ring::segments(dir)?.last().map_or(1, next))
}

fn create(dir: &Path, sequence: u64) -> io::Result<File> {
    let path = Segment { sequence, packed: false }.path(dir);
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// Like `write_all`, but an error also reports how many bytes were written.
fn write_counted(file: &mut File, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
    let mut written = 0;
    while written < bytes.len() {
        match file.write(&bytes[written..]) {
            Ok(0) => return Err((written, io::ErrorKind::WriteZero.into())),
            Ok(count) => written += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err((written, error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Fixed;

    impl Clock for Fixed {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(0)
        }
    }

    #[test]
    fn output_of_many_short_runs_is_kept() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("ring");
        for run in 1..=70 {
            let mut writer =
                LogWriter::open(dir.clone(), LogLimits::default(), Arc::new(Fixed)).unwrap();
            writer.push(LogStream::Stdout, b"crashed\n");
            writer.finish();
            assert_eq!(ring::segments(&dir).unwrap().len(), run.min(65));
        }
    }

    #[test]
    fn lines_that_a_full_disk_refuses_are_counted_and_the_log_continues() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("ring");
        let mut writer =
            LogWriter::open(dir.clone(), LogLimits::default(), Arc::new(Fixed)).unwrap();
        let write = |writer: &mut LogWriter, text: &str| {
            writer.push(LogStream::Stdout, text.as_bytes());
            writer.flush();
        };
        write(&mut writer, "before\n");
        let good = std::mem::replace(
            &mut writer.file,
            OpenOptions::new().write(true).open("/dev/full").unwrap(),
        );
        write(&mut writer, "lost\nlost too\n");
        write(&mut writer, "and this\n");
        writer.file = good;
        write(&mut writer, "after\n");
        write(&mut writer, "later\n");
        let text = fs::read_to_string(dir.join("00000001.log")).unwrap();
        let lines: Vec<&str> = text.lines().map(|line| line.split_once(" F ").unwrap().1).collect();
        let note = "[swarm] 3 lines lost: cannot write to the node's disk";
        assert_eq!(lines, ["before", note, "after", "later"]);
    }
}
