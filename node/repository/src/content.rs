//! Cuts the content of a file into chunks. A second reading keeps the cuts, and stores only the changed chunks.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fastcdc::v2020::{FastCDC, Normalization};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use swarm_volumes::Hasher;
use tokio::time::Instant;

use crate::crypto::Id;
use crate::error::Error;
use crate::pack::{Kind, narrow};
use crate::round::Round;
use crate::store::Store;

/// The least size of a chunk, the mean distance from there to its end, and its largest size. Small chunks suit
/// databases. Without normalization, the cuts after a change return sooner to those of the last backup.
const CHUNKS: [usize; 3] = [64 << 10, 64 << 10, 512 << 10];
/// Beyond this offset, chunks are four times as large, which keeps the index of a huge file small.
const LARGE_FROM: u64 = 2 << 30;
const BUFFER: usize = 4 << 20;
/// The chunks for holes. `restic restore --sparse` makes holes only in files that have the smaller one.
const HOLES: [usize; 2] = [BUFFER, 512 << 10];

pub(crate) const TOO_LARGE: &str =
    "one directory has too many or too large files, or there are too many hard links";

/// Stores a blob.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(Kind, &[u8]) -> Result<Id, Error>;

#[derive(Clone, Copy)]
pub(crate) struct Chunk {
    pub(crate) id: Id,
    pub(crate) length: u32,
    /// A checksum that is faster than the id; `None` for a hole, or if no second reading follows.
    sum: Option<[u8; 16]>,
}

/// A file to read.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) file: &'a File,
    /// For messages.
    pub(crate) path: &'a Path,
    /// Where the reading ends, unless the file ends first.
    pub(crate) size: u64,
    pub(crate) chunks_max: usize,
}

pub(crate) struct Chunker<'a> {
    store: &'a Store,
    pub(crate) sink: Sink<'a>,
    hasher: Option<&'a Hasher>,
    deadline: Option<Instant>,
    buffer: Vec<u8>,
    holes: [Option<Id>; 2],
}

impl<'a> Chunker<'a> {
    pub(crate) fn new(store: &'a Store, sink: Sink<'a>, round: Option<&Round<'a>>) -> Self {
        let (hasher, deadline) = (round.map(|it| it.hasher), round.and_then(|it| it.deadline));
        Self { store, sink, hasher, deadline, buffer: vec![0; BUFFER], holes: [None; 2] }
    }

    /// Fails if the walk has to end.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.deadline.is_some_and(|it| Instant::now() > it) {
            return Err(Error::Late);
        }
        self.store.control.check()
    }

    /// The chunks of a file that had the chunks `before`.
    pub(crate) fn read(
        &mut self,
        source: Source<'_>,
        before: &[Chunk],
    ) -> Result<Vec<Chunk>, Error> {
        // `done` is where `chunks` end. Changed neighbours are cut anew together.
        let (mut chunks, mut done, mut at) = (Vec::new(), 0, 0);
        for old in before {
            let end = at + u64::from(old.length);
            if end <= source.size && self.is_unchanged(source, at, old)? {
                self.cut(Source { size: at, ..source }, done, &mut chunks)?;
                chunks.push(*old);
                done = end;
            }
            at = end;
        }
        self.cut(source, done, &mut chunks)?;
        chunks.shrink_to_fit();
        Ok(chunks)
    }

    fn is_unchanged(&mut self, source: Source<'_>, at: u64, old: &Chunk) -> Result<bool, Error> {
        self.check()?;
        if old.sum.is_none() {
            return Ok(hole_length(source, at) >= u64::from(old.length));
        }
        let filled = self.fill(source, at, old.length as usize)?;
        Ok(self.hasher.map(|it| it.sum(&self.buffer[..filled])) == old.sum)
    }

    /// Reads `wanted` bytes into the buffer, or fewer at the end of the file. Returns their number.
    fn fill(&mut self, source: Source<'_>, at: u64, wanted: usize) -> Result<usize, Error> {
        let mut filled = 0;
        while filled < wanted {
            match source.file.read_at(&mut self.buffer[filled..wanted], at + filled as u64) {
                Ok(0) => break,
                read => filled += read.map_err(|why| Error::of_file("save", source.path, &why))?,
            }
        }
        Ok(filled)
    }

    /// Stores the content from `at` on.
    fn cut(
        &mut self,
        mut source: Source<'_>,
        mut at: u64,
        chunks: &mut Vec<Chunk>,
    ) -> Result<(), Error> {
        while at < source.size {
            self.check()?;
            if chunks.len() > source.chunks_max {
                return Err(Error::of_file("save", source.path, &TOO_LARGE));
            }
            if let Some(hole) = self.hole(source, at)? {
                chunks.push(hole);
                at += u64::from(hole.length);
                continue;
            }
            let wanted = usize::try_from(source.size - at).unwrap_or(BUFFER).min(BUFFER);
            let filled = self.fill(source, at, wanted)?;
            if filled < wanted {
                source.size = at + filled as u64;
            }
            let [least, usual, most] = CHUNKS.map(|it| if at < LARGE_FROM { it } else { it * 4 });
            let (data, seed) = (&self.buffer[..filled], self.store.key.seed());
            let is_last = at + filled as u64 == source.size;
            for chunk in
                FastCDC::with_level_and_seed(data, least, usual, most, Normalization::Level0, seed)
            {
                // A chunk that the buffer has cut short is read again.
                if is_last || chunk.offset + chunk.length < filled {
                    let plain = &data[chunk.offset..][..chunk.length];
                    let (id, sum) =
                        ((self.sink)(Kind::Data, plain)?, self.hasher.map(|it| it.sum(plain)));
                    chunks.push(Chunk { id, length: narrow(plain.len()), sum });
                    at += plain.len() as u64;
                }
            }
        }
        Ok(())
    }

    /// The chunk for the hole at `at`. Holes are not read.
    fn hole(&mut self, source: Source<'_>, at: u64) -> Result<Option<Chunk>, Error> {
        let length = hole_length(source, at);
        let Some(which) = HOLES.iter().position(|it| length >= 2 * *it as u64) else {
            return Ok(None);
        };
        if self.holes[which].is_none() {
            self.buffer.fill(0);
            self.holes[which] = Some((self.sink)(Kind::Data, &self.buffer[..HOLES[which]])?);
        }
        Ok(self.holes[which].map(|id| Chunk { id, length: narrow(HOLES[which]), sum: None }))
    }
}

fn hole_length(source: Source<'_>, at: u64) -> u64 {
    match seek(source.file, SeekFrom::Data(at)) {
        Ok(data) => data.clamp(at, source.size) - at,
        Err(Errno::NXIO) => source.size - at,
        Err(_unknown) => 0,
    }
}
