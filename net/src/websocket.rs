//! The frames of a WebSocket (RFC 6455). No I/O, and no extensions.
//!
//! The payload of a data frame is passed on as it arrives, so a long frame needs no more memory than a short one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// The most bytes of one event.
pub const DATA_MAX: usize = 32 << 10;
/// The text that is appended to the client's key to compute `Sec-WebSocket-Accept` (RFC 6455, section 1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
/// The kind of a frame with data.
pub const BINARY: u8 = 2;
/// The kind of the last frame.
pub const CLOSE: u8 = 8;
const PING: u8 = 9;
/// The kind of the answer to a ping, and of a keep-alive.
pub const PONG: u8 = 10;
/// The bit that marks the last frame of a message.
const FIN: u8 = 0x80;
const MASKED: u8 = 0x80;
/// The longest payload whose length fits into the second byte of a frame. Control frames have the same limit.
const SHORT_MAX: u8 = 125;

/// What the peer has sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// From 1 to [`DATA_MAX`] bytes of a message.
    Data {
        /// The bytes.
        bytes: Bytes,
        /// Whether they begin the message.
        is_first: bool,
    },
    /// Asks for a pong with this payload.
    Ping(Bytes),
    /// The peer sends nothing more.
    Close,
}

/// Reads frames; by default, those of a client.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Number of payload bytes of the current data frame that have not arrived yet.
    left: u64,
    /// The mask, rotated so that its first byte applies to the next payload byte.
    mask: [u8; 4],
    /// Whether the current message has further frames.
    is_continued: bool,
    /// Whether the next payload byte begins a message.
    is_first: bool,
    /// Whether the frames come from a server, and so have no mask.
    is_unmasked: bool,
}

impl Decoder {
    pub(crate) fn for_client() -> Self {
        Self { is_unmasked: true, ..Self::default() }
    }

    /// Takes the next event from `buffer`; `None` if more bytes are needed.
    ///
    /// # Errors
    /// When the peer violates the protocol. The connection is then unusable.
    pub fn take(&mut self, buffer: &mut BytesMut) -> Result<Option<Event>, &'static str> {
        let mask = if self.is_unmasked { 0 } else { 4 };
        while self.left == 0 {
            let Some((first, length, head)) = head(buffer, self.is_unmasked)? else {
                return Ok(None);
            };
            let (kind, is_last) = (first & !FIN, first & FIN != 0);
            let payload = match kind {
                CONTINUATION | TEXT | BINARY if self.is_continued == (kind == CONTINUATION) => None,
                CLOSE | PING | PONG if is_last && length <= SHORT_MAX.into() => {
                    usize::try_from(length).ok()
                }
                _ => return Err("a WebSocket frame is unknown, too long, or out of order"),
            };
            if buffer.len() < head + mask + payload.unwrap_or_default() {
                return Ok(None);
            }
            buffer.advance(head);
            buffer.copy_to_slice(&mut self.mask[..mask]);
            match payload.map(|length| self.unmask(buffer.split_to(length))) {
                Some(_) if kind == CLOSE => return Ok(Some(Event::Close)),
                Some(payload) if kind == PING => return Ok(Some(Event::Ping(payload))),
                Some(_pong) => {}
                None => {
                    self.is_first |= kind != CONTINUATION;
                    (self.left, self.is_continued) = (length, !is_last);
                }
            }
        }
        let count = buffer.len().min(DATA_MAX).min(self.left.try_into().unwrap_or(usize::MAX));
        if count == 0 {
            return Ok(None);
        }
        self.left -= count as u64;
        let bytes = self.unmask(buffer.split_to(count));
        Ok(Some(Event::Data { bytes, is_first: std::mem::take(&mut self.is_first) }))
    }

    fn unmask(&mut self, mut payload: BytesMut) -> Bytes {
        let (words, rest) = payload.as_chunks_mut::<4>();
        for word in words {
            *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(self.mask)).to_ne_bytes();
        }
        rest.iter_mut().zip(self.mask).for_each(|(byte, mask)| *byte ^= mask);
        self.mask.rotate_left(rest.len());
        payload.freeze()
    }
}

/// The first byte of a frame, the length of its payload, and the number of bytes before its mask.
fn head(buffer: &[u8], is_unmasked: bool) -> Result<Option<(u8, u64, usize)>, &'static str> {
    let [first, second, rest @ ..] = buffer else { return Ok(None) };
    match (second & MASKED == 0, is_unmasked) {
        (true, false) => return Err("a WebSocket frame is not masked"),
        (false, true) => return Err("a server's WebSocket frame is masked"),
        _ => {}
    }
    Ok(match second & !MASKED {
        126 => rest.first_chunk().map(|it| (*first, u16::from_be_bytes(*it).into(), 4)),
        127 => rest.first_chunk().map(|it| (*first, u64::from_be_bytes(*it), 10)),
        length => Some((*first, length.into(), 2)),
    })
}

/// A message in one frame, whose payload consists of `parts`.
pub fn frame(kind: u8, parts: &[&[u8]]) -> Bytes {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut frame = BytesMut::with_capacity(10 + length);
    frame.put_u8(FIN | kind);
    match (u8::try_from(length), u16::try_from(length)) {
        (Ok(short @ ..=SHORT_MAX), _) => frame.put_u8(short),
        (_, Ok(length)) => {
            frame.put_u8(126);
            frame.put_u16(length);
        }
        _ => {
            frame.put_u8(127);
            frame.put_u64(length as u64);
        }
    }
    parts.iter().for_each(|part| frame.put_slice(part));
    frame.freeze()
}

/// Like [`frame`], as a client sends it.
pub(crate) fn masked_frame(kind: u8, payload: &[u8]) -> Bytes {
    let (plain, mask) = (frame(kind, &[payload]), rand::random::<[u8; 4]>());
    let masked = Decoder { mask, ..Decoder::default() }.unmask(payload.into());
    let mut frame = [&plain[..plain.len() - payload.len()], &mask[..], &masked[..]].concat();
    frame[1] |= MASKED;
    frame.into()
}

/// The value of `Sec-WebSocket-Accept` for the client's `key`.
pub fn accept_key(key: &[u8]) -> String {
    STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX.as_bytes()].concat()))
}
