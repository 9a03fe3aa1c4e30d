//! The SPDY/3.1 frames that Kubernetes clients use. No I/O.
//!
//! There is no flow control, because these clients neither send nor obey window updates.

use bytes::{Buf as _, Bytes, BytesMut};
use swarm_runtime::chunk::DATA_MAX;

use super::spdy_headers::{BLOCK_MAX, Headers, Inflater};

const SYN_STREAM: u8 = 1;
pub(super) const SYN_REPLY: u8 = 2;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const PING: u8 = 6;
const HEADERS: u8 = 8;
/// The flag of the last frame that one side sends on a stream.
pub(super) const FIN: u8 = 1;
/// The first two bytes of a control frame: the control bit, and the version.
const CONTROL: [u8; 2] = [0x80, 3];
const HEAD: usize = 8;

/// An event that a client has sent. The numbers are stream ids, except in `Ping`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    Open(u32, Headers),
    /// From 1 to [`DATA_MAX`] bytes.
    Data(u32, Bytes),
    /// The client sends nothing more on the stream.
    End(u32),
    /// The client abandons the stream in both directions.
    Reset(u32),
    Ping(u32),
}

/// Reads the frames of a client.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    headers: Inflater,
    /// The stream of the current frame.
    stream: u32,
    /// Number of payload bytes of the current data frame that have not arrived yet.
    left: usize,
    /// Whether the current frame ends its stream.
    is_last: bool,
}

impl Decoder {
    /// Takes the next event from `buffer`; `None` if more bytes are needed.
    ///
    /// # Errors
    /// When the client violates the protocol. The connection is then unusable.
    pub(super) fn take(&mut self, buffer: &mut BytesMut) -> Result<Option<Event>, &'static str> {
        while self.left == 0 {
            if std::mem::take(&mut self.is_last) {
                return Ok(Some(Event::End(self.stream)));
            }
            let Some(&[a, b, c, kind, flags, x, y, z]) = buffer.first_chunk() else {
                return Ok(None);
            };
            let length = u32::from_be_bytes([0, x, y, z]) as usize;
            if a & 0x80 == 0 {
                buffer.advance(HEAD);
                self.stream = u32::from_be_bytes([a, b, c, kind]);
                (self.left, self.is_last) = (length, flags & FIN != 0);
                continue;
            }
            if [a, b] != CONTROL || c != 0 || length > BLOCK_MAX {
                return Err("a SPDY control frame has an unsupported version, or is too long");
            }
            if buffer.len() < HEAD + length {
                return Ok(None);
            }
            let frame = buffer.split_to(HEAD + length);
            if let Some(event) = self.control(kind, flags, &frame[HEAD..])? {
                return Ok(Some(event));
            }
        }
        let count = buffer.len().min(DATA_MAX).min(self.left);
        self.left -= count;
        Ok((count > 0).then(|| Event::Data(self.stream, buffer.split_to(count).freeze())))
    }

    /// The event for a control frame. Settings, window updates and GOAWAY produce no event.
    fn control(&mut self, kind: u8, flags: u8, body: &[u8]) -> Result<Option<Event>, &'static str> {
        const SHORT: &str = "a SPDY control frame is too short";
        let number = body.first_chunk().map(|it| u32::from_be_bytes(*it)).ok_or(SHORT);
        let stream = number.map(|it| it & 0x7fff_ffff);
        Ok(Some(match kind {
            SYN_STREAM => {
                (self.stream, self.is_last) = (stream?, flags & FIN != 0);
                Event::Open(self.stream, self.headers.read(body.get(10..).ok_or(SHORT)?)?)
            }
            RST_STREAM => Event::Reset(stream?),
            PING => Event::Ping(number?),
            // These frames cannot be skipped: skipping their header blocks would corrupt the decompressor's state.
            SYN_REPLY | HEADERS => return Err("SPDY headers are only expected on new streams"),
            _ => return Ok(None),
        }))
    }
}

/// The head of a data frame. `length` is below 16 MiB.
pub(super) fn data_head(stream: u32, flags: u8, length: usize) -> [u8; HEAD] {
    let ([a, b, c, d], [.., x, y, z]) = (stream.to_be_bytes(), length.to_be_bytes());
    [a, b, c, d, flags, x, y, z]
}

/// A control frame, whose body consists of a number and `rest`.
pub(super) fn control(kind: u8, number: u32, rest: &[u8]) -> Vec<u8> {
    let [.., x, y, z] = (4 + rest.len()).to_be_bytes();
    [&CONTROL[..], &[0, kind, 0, x, y, z], &number.to_be_bytes(), rest].concat()
}
