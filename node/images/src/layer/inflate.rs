//! Decompresses layers and archives. The format is detected from the first bytes, not from a name or media type.

use std::io::{self, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, DEFAULT_MAX_WINDOW_SIZE, FrameDecoder};

use crate::memory::{Memory, Reservation};

/// Number of bytes that are needed to recognize the format.
const HEAD: usize = 6;
const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
/// The magic bytes of a skippable zstd frame, except the first byte, which varies. Such a frame holds data for
/// other programs, and may be the first frame of a stream.
const ZSTD_SKIPPABLE: &[u8] = &[0x2a, 0x4d, 0x18];
const XZ: &[u8] = &[0xfd, b'7', b'z', b'X', b'Z', 0];
const BZIP2: &[u8] = b"BZh";
/// Size of the buffer for compressed input.
const BUFFER: usize = 64 << 10;
/// The largest zstd window of a tenant. Levels up to 19 use at most 8 MiB.
const TENANT_WINDOW_MAX: u64 = 32 << 20;

/// Returns a reader that decompresses `input`, which may be gzip, zstd or uncompressed.
///
/// # Errors
/// When `input` cannot be read, or uses any other compression.
pub fn inflate<'a>(mut input: impl Read + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    let mut head = Vec::with_capacity(HEAD);
    input.by_ref().take(HEAD as u64).read_to_end(&mut head)?;
    let is_zstd = begins_zstd(&head);
    let (is_gzip, unknown) = (
        head.starts_with(GZIP),
        match () {
            () if head.starts_with(XZ) => Some("xz"),
            () if head.starts_with(BZIP2) => Some("bzip2"),
            () => None,
        },
    );
    if let Some(name) = unknown {
        let why = format!("it is compressed with {name}: use gzip, zstd or no compression");
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    }
    let whole = Cursor::new(head).chain(input);
    if is_gzip {
        Ok(Box::new(MultiGzDecoder::new(BufReader::with_capacity(BUFFER, whole))))
    } else if is_zstd {
        Ok(Box::new(Frames::new(BufReader::with_capacity(BUFFER, whole))))
    } else {
        Ok(Box::new(whole))
    }
}

/// The suffix of the media type for the compression of `input`: `+gzip`, `+zstd` or nothing.
pub(crate) fn media_suffix(input: impl Read) -> io::Result<&'static str> {
    let mut head = Vec::with_capacity(HEAD);
    input.take(HEAD as u64).read_to_end(&mut head)?;
    Ok(match () {
        () if head.starts_with(GZIP) => "+gzip",
        () if begins_zstd(&head) => "+zstd",
        () => "",
    })
}

fn begins_zstd(head: &[u8]) -> bool {
    head.starts_with(ZSTD) || head.get(1..).is_some_and(|at| at.starts_with(ZSTD_SKIPPABLE))
}

/// Reads a stream of consecutive zstd frames.
struct Frames<R> {
    decoder: FrameDecoder,
    input: BufReader<R>,
    is_open: bool,
    window_max: u64,
    /// Twice the largest window so far, which the decoder's buffer takes.
    memory: Reservation,
}

/// A reader that keeps a copy of what it reads.
struct Recording<'a, R>(&'a mut R, &'a mut Vec<u8>);

impl<R: Read> Read for Recording<'_, R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(part)?;
        self.1.extend_from_slice(&part[..count]);
        Ok(count)
    }
}

impl<R: Read> Frames<R> {
    fn new(input: BufReader<R>) -> Self {
        let is_limited = Memory::current().is_limited();
        let window_max = if is_limited { TENANT_WINDOW_MAX } else { DEFAULT_MAX_WINDOW_SIZE };
        // The decoder tells the size of a window only when it refuses the frame.
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(0);
        Self { decoder, input, is_open: false, window_max, memory: Reservation::default() }
    }

    /// Reserves the memory for a larger window.
    fn widen(&mut self, window: u64) -> io::Result<()> {
        if window > self.window_max {
            return Err(io::Error::other(format!(
                "its zstd window is over the limit of {} MiB: compress it without --long and --ultra",
                self.window_max >> 20
            )));
        }
        let more = 2 * (window - self.decoder.max_window_size());
        self.memory.wait_for(usize::try_from(more).map_err(io::Error::other)?)?;
        self.decoder.set_max_window_size(window);
        Ok(())
    }

    /// Starts the next frame that has content; returns whether there is one.
    fn next(&mut self) -> io::Result<bool> {
        use std::io::BufRead as _;
        while !self.input.fill_buf()?.is_empty() {
            let mut header = Vec::new();
            match self.decoder.reset(Recording(&mut self.input, &mut header)) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::WindowSizeTooBig { requested, .. }) => {
                    self.widen(requested)?;
                    self.decoder.reset(header.as_slice()).map_err(io::Error::other)?;
                    return Ok(true);
                }
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    io::copy(&mut self.input.by_ref().take(length.into()), &mut io::sink())?;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }

    /// Verifies a fully read frame, if the frame has a checksum.
    fn verify(&self) -> io::Result<()> {
        let told = self.decoder.get_checksum_from_data();
        if told.is_some() && told != self.decoder.get_calculated_checksum() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum is wrong"));
        }
        Ok(())
    }
}

impl<R: Read> Read for Frames<R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        while !part.is_empty() {
            if !self.is_open {
                self.is_open = self.next()?;
                if !self.is_open {
                    return Ok(0);
                }
            }
            while self.decoder.can_collect() < part.len() && !self.decoder.is_finished() {
                let strategy = BlockDecodingStrategy::UptoBytes(part.len());
                self.decoder.decode_blocks(&mut self.input, strategy).map_err(io::Error::other)?;
            }
            match self.decoder.read(part)? {
                0 if self.decoder.is_finished() => {
                    self.verify()?;
                    self.is_open = false;
                }
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => return Ok(count),
            }
        }
        Ok(0)
    }
}
