//! The history on disk: a numbered file for each hour, and one with the samples before the last shutdown.
//!
//! Nothing is synced. Each file has a checksum, so damage costs only the hour of that file.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::history::{BYTES_MAX, History, Hour};

const FILES_MAX: usize = 720;
/// The size of all files. Beyond it, the oldest are removed.
const DISK_MAX: u64 = 64 << 20;
const RECENT: &str = "recent";

/// The directory of a history. All calls block.
#[derive(Debug)]
pub struct Archive {
    dir: PathBuf,
    /// The number of the newest file. Numbers are counted, so their order does not depend on the clock.
    number: u32,
    /// The hour in that file.
    hour: Option<u32>,
}

impl Archive {
    /// Reads the history in `dir`, which need not exist. Also returns the number of unreadable hours.
    pub fn open(dir: PathBuf) -> (Self, History, usize) {
        let (mut archive, mut history, mut lost) =
            (Self { dir, number: 0, hour: None }, History::default(), 0);
        for (number, _size) in archive.files() {
            match archive.read::<Hour>(&number.to_string()) {
                Some(hour) => {
                    (archive.number, archive.hour) = (number, Some(hour.index));
                    history.restore_hour(hour);
                }
                None => lost += 1,
            }
        }
        history.restore_recent(archive.read(RECENT).unwrap_or_default());
        (archive, history, lost)
    }

    /// Stores the hour of the newest sample, and removes the oldest hours.
    ///
    /// # Errors
    /// If the disk is full or broken. The other hours are intact.
    pub fn save_hour(&mut self, history: &History) -> io::Result<()> {
        let Some(hour) = history.hour() else { return Ok(()) };
        let number = self.number.wrapping_add(u32::from(self.hour != Some(hour.index)));
        self.write(&number.to_string(), &hour)?;
        (self.number, self.hour) = (number, Some(hour.index));
        let mut total = 0;
        for (newer, (number, size)) in self.files().into_iter().rev().enumerate() {
            total += size.min(BYTES_MAX as u64);
            if newer >= FILES_MAX || total > DISK_MAX {
                fs::remove_file(self.dir.join(number.to_string())).ok();
            }
        }
        Ok(())
    }

    /// Stores everything that is only in memory, before a shutdown or a likely crash.
    ///
    /// # Errors
    /// As for [`Self::save_hour`].
    pub fn close(&mut self, history: &History) -> io::Result<()> {
        self.save_hour(history)?;
        history.hour().map_or(Ok(()), |_sampled| self.write(RECENT, &history.recent()))
    }

    /// The numbers and sizes of the files, oldest first.
    fn files(&self) -> Vec<(u32, u64)> {
        let file = |it: fs::DirEntry| {
            Some((it.file_name().to_str()?.parse().ok()?, it.metadata().ok()?.len()))
        };
        let mut all: Vec<(u32, u64)> =
            fs::read_dir(&self.dir).into_iter().flatten().flatten().filter_map(file).collect();
        all.sort_unstable();
        all
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let mut bytes = Vec::new();
        File::open(self.dir.join(name))
            .ok()?
            .take(BYTES_MAX as u64)
            .read_to_end(&mut bytes)
            .ok()?;
        let (content, sum) = bytes.split_last_chunk::<4>()?;
        (crc32c::crc32c(content).to_le_bytes() == *sum).then(|| codec::decode(content))?
    }

    fn write(&self, name: &str, value: &impl Serialize) -> io::Result<()> {
        let (mut bytes, new) = (codec::encode(value), self.dir.join("new"));
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        // If the directory is missing after this call, the write reports it.
        DirBuilder::new().mode(0o700).create(&self.dir).ok();
        fs::write(&new, bytes).and_then(|()| fs::rename(&new, self.dir.join(name))).inspect_err(
            |_| {
                fs::remove_file(&new).ok();
            },
        )
    }
}
