//! Zstandard. `ruzstd` writes the frames from the matches that a fast, greedy search finds here.
//!
//! Each frame has one block. With more blocks, the encoder can meet literals or lengths that are all equal, and
//! asserts that they are not.

use std::io::{self, ErrorKind, Read};

use ruzstd::decoding::{FrameDecoder, StreamingDecoder};
use ruzstd::encoding::{CompressionLevel, FrameCompressor, Matcher, Sequence};

const BLOCK: usize = (128 << 10) - 1;
const MATCH_MIN: usize = 7;
const HASH_BITS: usize = 14;
pub(crate) const WINDOW_MAX: u64 = 32 << 20;

/// The start of a repetition, its distance from the original, and its length.
type Match = (usize, usize, usize);

fn search(data: &[u8]) -> Vec<Match> {
    let word = |at: usize| data[at..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it) << 8);
    let (mut seen, mut found) = (vec![0u32; 1 << HASH_BITS], Vec::new());
    let (mut at, mut end) = (1, 0);
    while at + 8 <= data.len() {
        let slot =
            usize::try_from(word(at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - HASH_BITS))
                .unwrap_or(0);
        let from = std::mem::replace(&mut seen[slot], u32::try_from(at).unwrap_or(0)) as usize;
        if word(from) != word(at) {
            // The steps grow in data that do not repeat.
            at += 1 + ((at - end) >> 6);
            continue;
        }
        let is_same = |(a, b): &(&u8, &u8)| a == b;
        let before =
            data[end..at].iter().rev().zip(data[..from].iter().rev()).take_while(is_same).count();
        let after = data[at + MATCH_MIN..]
            .iter()
            .zip(&data[from + MATCH_MIN..])
            .take_while(is_same)
            .count();
        found.push((at - before, at - from, before + MATCH_MIN + after));
        at += MATCH_MIN + after;
        end = at;
    }
    found
}

struct Block<'a>(&'a [u8], Vec<Match>);

impl Matcher for Block<'_> {
    fn get_next_space(&mut self) -> Vec<u8> {
        // The spare byte lets the encoder see that this is the last block.
        vec![0; self.0.len() + 1]
    }

    fn get_last_space(&mut self) -> &[u8] {
        self.0
    }

    fn commit_space(&mut self, _space: Vec<u8>) {}

    fn skip_matching(&mut self) {}

    fn start_matching(&mut self, mut emit: impl for<'a> FnMut(Sequence<'a>)) {
        let mut end = 0;
        for &(start, offset, match_len) in &self.1 {
            emit(Sequence::Triple { literals: &self.0[end..start], offset, match_len });
            end = start + match_len;
        }
        emit(Sequence::Literals { literals: &self.0[end..] });
    }

    fn reset(&mut self, _level: CompressionLevel) {}

    fn window_size(&self) -> u64 {
        BLOCK as u64 + 1
    }
}

/// The compressed form of `data`, if it is shorter and is proven to expand to `data`. Unless `is_text`, blocks
/// with few repetitions are not tried.
pub(crate) fn compress(data: &[u8], is_text: bool) -> Option<Vec<u8>> {
    if data.len() < 512 {
        return None;
    }
    let is_worthwhile =
        |it: &Block<'_>| is_text || it.1.iter().map(|it| it.2).sum::<usize>() > it.0.len() / 16;
    let blocks = Vec::from_iter(data.chunks(BLOCK).map(|it| Block(it, search(it))));
    let mut packed = blocks.iter().any(is_worthwhile).then(Vec::new)?;
    for block in blocks {
        let level = if is_worthwhile(&block) {
            CompressionLevel::Fastest
        } else {
            CompressionLevel::Uncompressed
        };
        let (source, mut encoder) = (block.0, FrameCompressor::new_with_matcher(block, level));
        encoder.set_source(source);
        encoder.set_drain(&mut packed);
        encoder.compress();
    }
    (packed.len() < data.len() && expand(&packed, data.len(), WINDOW_MAX)? == data)
        .then_some(packed)
}

/// The content of the frames in `packed`, unless it is longer than `most` or needs more history than `window`.
pub(crate) fn expand(mut packed: &[u8], most: usize, window: u64) -> Option<Vec<u8>> {
    let mut plain = Vec::with_capacity(most.min(1 << 20));
    // A chunk has many small frames, which share the buffers of one decoder.
    let mut decoder = FrameDecoder::new();
    decoder.set_max_window_size(window);
    while !packed.is_empty() {
        let frame = StreamingDecoder::new_with_decoder(&mut packed, &mut decoder).ok()?;
        frame.take(most.checked_sub(plain.len())? as u64 + 1).read_to_end(&mut plain).ok()?;
    }
    (plain.len() <= most).then_some(plain)
}

/// Reads the content of a series of frames, without holding all of it.
pub(crate) struct Frames<'a>(StreamingDecoder<&'a [u8], FrameDecoder>);

impl<'a> Frames<'a> {
    pub(crate) fn new(packed: &'a [u8]) -> Option<Self> {
        StreamingDecoder::new_with_max_window_size(packed, WINDOW_MAX).ok().map(Self)
    }
}

impl Read for Frames<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.0.read(buffer)?;
            let rest = *self.0.get_ref();
            if count > 0 || buffer.is_empty() || rest.is_empty() {
                return Ok(count);
            }
            *self = Self::new(rest).ok_or(ErrorKind::InvalidData)?;
        }
    }
}
