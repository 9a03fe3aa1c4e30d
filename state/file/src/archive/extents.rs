//! Sparse files. An archive omits the holes of such a file, and lists the offsets of the remaining parts.
//!
//! GNU tar has four formats for this list, and this module reads two. The first is the default format, which
//! stores the list in the header. The second is PAX version 1.0, which other programs also write.

use std::fs::File;
use std::io::{self, Read};

use tar::{GnuExtSparseHeader, GnuSparseHeader, Header};

use super::read::{BLOCK, number, wrong};
use crate::tree::extent;

/// Maximum number of parts of one file.
const EXTENTS_MAX: usize = 100_000;
/// Maximum length of a number with its line feed.
const LINE_MAX: usize = 21;

/// The parts of a sparse file that an archive contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extents {
    /// The file's size.
    pub size: u64,
    /// Offset and length of each part, in order.
    pub parts: Vec<(u64, u64)>,
}

impl Extents {
    /// Checks that the parts are in order and within a file of this size.
    fn new(size: u64, parts: Vec<(u64, u64)>) -> io::Result<Self> {
        let mut end = 0;
        for (offset, length) in &parts {
            let next = offset.checked_add(*length).filter(|next| *offset >= end && *next <= size);
            end = next.ok_or_else(|| wrong("it has a sparse file with overlapping extents"))?;
        }
        Ok(Self { size, parts })
    }

    /// The parts of an open file of this size; `None` if they are unknown, or too many.
    pub fn of(file: &File, size: u64) -> Option<Self> {
        let (mut parts, mut at) = (Vec::new(), 0);
        while at < size && parts.len() < EXTENTS_MAX {
            // A hole at the end gives an empty part there, as other programs expect.
            let (start, end) = extent(file, at).ok()?;
            at = end.min(size);
            parts.push((start.min(size), at - start.min(size)));
        }
        (at == size).then_some(Self { size, parts })
    }

    /// The total length of all parts.
    pub fn stored(&self) -> u64 {
        self.parts.iter().map(|(_, length)| length).sum()
    }
}

/// Reads the list from the header of a sparse file, and from the additional headers that follow it.
pub(super) fn of_header(header: &Header, input: &mut impl Read) -> io::Result<Option<Extents>> {
    let Some(gnu) = header.as_gnu() else { return Ok(None) };
    let mut parts = Vec::new();
    let mut add = |listed: &[GnuSparseHeader]| {
        for part in listed.iter().filter(|part| !part.is_empty()) {
            parts.push((part.offset()?, part.length()?));
        }
        if parts.len() > EXTENTS_MAX { Err(too_many()) } else { Ok(()) }
    };
    add(&gnu.sparse)?;
    let mut goes_on = gnu.is_extended();
    while goes_on {
        let mut more = GnuExtSparseHeader::new();
        input.read_exact(more.as_mut_bytes())?;
        add(&more.sparse)?;
        goes_on = more.is_extended();
    }
    Extents::new(gnu.real_size()?, parts).map(Some)
}

/// Reads the list at the start of a sparse file's content: the number of parts, then the offset and length of each
/// part. Each number is on its own line, and the list is padded to whole blocks.
pub(super) fn of_content(size: u64, content: &mut impl Read) -> io::Result<Extents> {
    let mut lines = Lines { content, block: Vec::new(), at: 0 };
    let count = usize::try_from(lines.next()?).ok().filter(|count| *count <= EXTENTS_MAX);
    let mut parts = Vec::new();
    for _part in 0..count.ok_or_else(too_many)? {
        parts.push((lines.next()?, lines.next()?));
    }
    Extents::new(size, parts)
}

fn too_many() -> io::Error {
    wrong("it has a sparse file with too many extents: pack it without --sparse")
}

struct Lines<'a, R> {
    content: &'a mut R,
    block: Vec<u8>,
    at: usize,
}

impl<R: Read> Lines<'_, R> {
    fn next(&mut self) -> io::Result<u64> {
        let mut line = Vec::new();
        loop {
            if self.at == self.block.len() {
                self.block.clear();
                if self.content.by_ref().take(BLOCK).read_to_end(&mut self.block)? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                self.at = 0;
            }
            let byte = self.block[self.at];
            self.at += 1;
            if byte == b'\n' {
                break;
            }
            line.push(byte);
            if line.len() >= LINE_MAX {
                break;
            }
        }
        number(&line).ok_or_else(|| wrong("it has a sparse file with a damaged extent list"))
    }
}
