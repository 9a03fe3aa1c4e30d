//! Guards the input of the `tar` crate. The crate reads names of any length into memory, and treats the end of
//! the input as the end of the archive. This module limits the length of names and detects an incomplete
//! archive.

use std::cell::Cell;
use std::io::{self, Read};

use tar::{Archive, Entry};

use super::ArchiveError;

/// Maximum number of bytes that are read to reach the content of the next entry. These bytes are headers, long
/// names, attributes, and any unread content of the previous entry.
const HEADS_MAX: u64 = 1 << 20;

/// Calls `each` with every entry of the tar stream `input`.
///
/// # Errors
/// The first error that `each` returns. Also fails if the archive is damaged or its end is missing.
pub(super) fn entries<R: Read>(
    input: R,
    mut each: impl FnMut(Entry<'_, Watched<'_, R>>) -> Result<(), ArchiveError>,
) -> Result<(), ArchiveError> {
    let watch = Watch::default();
    let mut archive = Archive::new(watch.over(input));
    let mut entries = archive.entries().map_err(ArchiveError::Damaged)?;
    loop {
        watch.head();
        let Some(entry) = entries.next() else { break };
        watch.contents();
        each(entry.map_err(ArchiveError::Damaged)?)?;
    }
    if watch.is_cut() {
        return Err(ArchiveError::Damaged(io::Error::other("it is truncated")));
    }
    Ok(())
}

/// Counts the bytes that are read from an archive.
#[derive(Debug, Default)]
struct Watch {
    /// How many more bytes may be read.
    left: Cell<u64>,
    is_over: Cell<bool>,
}

impl Watch {
    /// Wraps `inner`, so that its bytes are counted.
    fn over<R: Read>(&self, inner: R) -> Watched<'_, R> {
        Watched { watch: self, inner }
    }

    /// Called before the header of an entry is read.
    fn head(&self) {
        self.left.set(HEADS_MAX);
    }

    /// Called before the content of an entry is read. The content goes to the disk, so its size is not limited.
    fn contents(&self) {
        self.left.set(u64::MAX);
    }

    /// Whether the input ended before the end marker of the archive.
    fn is_cut(&self) -> bool {
        self.is_over.get()
    }
}

/// An input whose bytes are counted.
#[derive(Debug)]
pub(super) struct Watched<'a, R> {
    watch: &'a Watch,
    inner: R,
}

impl<R: Read> Read for Watched<'_, R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let left = self.watch.left.get();
        let room = part.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        if room == 0 && !part.is_empty() {
            let most = HEADS_MAX >> 20;
            return Err(io::Error::other(format!("names in it take more than {most} MiB")));
        }
        let count = self.inner.read(&mut part[..room])?;
        self.watch.left.set(left - count as u64);
        self.watch.is_over.set(count == 0 && room > 0);
        Ok(count)
    }
}
