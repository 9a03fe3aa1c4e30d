//! Decompresses layers and archives. The format is detected from the first bytes, not from a name or media type.

use std::io::{self, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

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
}

impl<R: Read> Frames<R> {
    fn new(input: BufReader<R>) -> Self {
        Self { decoder: FrameDecoder::new(), input, is_open: false }
    }

    /// Starts the next frame that has content; returns whether there is one.
    fn next(&mut self) -> io::Result<bool> {
        use std::io::BufRead as _;
        while !self.input.fill_buf()?.is_empty() {
            match self.decoder.reset(&mut self.input) {
                Ok(()) => return Ok(true),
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
