//! Finds the pages of a base that resemble a segment of the target, by the chunks that both contain.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};

use fastcdc::v2020::{AVERAGE_MAX, AVERAGE_MIN, FastCDC};

/// An empty temporary file. It gets the tokens of a base that is a gzip file, usually of twice its size.
pub trait Scratch: Read + Write + Seek {}

impl<T: Read + Write + Seek> Scratch for T {}

/// The bytes of a page.
const PAGE: u64 = 32 << 10;
/// The most pages for one segment.
pub(crate) const PAGES_MAX: usize = 128;
/// A larger base gets larger chunks, so that its index stays below 32 MiB.
const CHUNKS_MAX: u64 = 1 << 20;
/// Changed data have no equal chunk, but are usually within this many pages of one.
const NEAR: u32 = 8;

/// Appends a page to `bytes`. A page after the end is empty.
pub(crate) fn read(base: &mut dyn Scratch, page: u32, bytes: &mut Vec<u8>) -> io::Result<usize> {
    base.seek(SeekFrom::Start(u64::from(page) * PAGE))?;
    base.take(PAGE).read_to_end(bytes)
}

/// The chunks of a base.
pub(crate) struct Index {
    average: usize,
    /// The checksum and the page of each chunk, sorted.
    chunks: Vec<(u32, u32)>,
}

impl Index {
    pub(crate) fn of(base: &mut dyn Scratch) -> io::Result<Self> {
        let average =
            usize::try_from(base.seek(SeekFrom::End(0))? / CHUNKS_MAX).unwrap_or(usize::MAX);
        let average = average.clamp(AVERAGE_MIN, AVERAGE_MAX).next_power_of_two();
        let (mut chunks, mut bytes, mut page) = (Vec::new(), Vec::new(), 0);
        while read(base, page, &mut bytes)? > 0 {
            chunks.extend(checksums(&bytes, average).map(|checksum| (checksum, page)));
            bytes.clear();
            page += 1;
        }
        chunks.sort_unstable();
        chunks.dedup();
        Ok(Self { average, chunks })
    }

    /// The best pages for a segment that begins at the byte `start` of its file, in order.
    pub(crate) fn pages_for(&self, segment: &[u8], start: u64) -> Vec<u32> {
        // Without any equal chunk, the same place is the best guess.
        let same = (start / PAGE..=(start + segment.len() as u64) / PAGE).flat_map(u32::try_from);
        let mut scores = BTreeMap::from_iter(same.map(|page| (page, 0u64)));
        let (mut hits, mut last) = (BTreeMap::<u32, u64>::new(), 0);
        for checksum in checksums(segment, self.average) {
            // Of equal chunks, the one after the previous hit is the likeliest.
            let at = self.chunks.partition_point(|it| *it < (checksum, last));
            let mut around =
                [at, at.saturating_sub(1)].into_iter().flat_map(|at| self.chunks.get(at));
            if let Some((_, page)) = around.find(|(own, _)| *own == checksum) {
                *hits.entry(*page).or_default() += 1;
                last = *page;
            }
        }

        for (page, count) in hits {
            *scores.entry(page).or_default() += count << NEAR;
            for near in page.saturating_sub(NEAR)..=page + NEAR {
                *scores.entry(near).or_default() += 1 << (NEAR - near.abs_diff(page));
            }
        }
        let ranked =
            BTreeMap::from_iter(scores.iter().map(|(page, it)| ((Reverse(it), page), *page)));
        let mut pages = Vec::from_iter(ranked.into_values().take(PAGES_MAX));
        pages.sort_unstable();
        pages
    }
}

fn checksums(bytes: &[u8], average: usize) -> impl Iterator<Item = u32> {
    let chunks = FastCDC::new(bytes, average / 4, average, average * 4);
    chunks.map(|it| crc32c::crc32c(&bytes[it.offset..][..it.length]))
}
