//! The server's side of SPDY on an upgraded connection, which may be a WebSocket.

use bytes::BytesMut;

use super::link::{Outlet, Reader, decoded};
use super::spdy::{self, Decoder, Event};
use super::spdy_headers::{NO_HEADERS, STREAM_START};

/// The status of a stream that was refused before any processing.
const REFUSED_STREAM: u32 = 3;

/// Reads the client's events, and answers its new streams.
pub(super) struct SpdyLink<'a> {
    from: &'a mut Reader,
    buffer: BytesMut,
    decoder: Decoder,
    /// The bytes to send before the next header block: the zlib header for the first block, and nothing
    /// afterwards.
    prefix: &'static [u8],
}

impl<'a> SpdyLink<'a> {
    pub(super) fn new(from: &'a mut Reader) -> Self {
        Self { from, buffer: BytesMut::new(), decoder: Decoder::default(), prefix: STREAM_START }
    }

    /// The next event other than a ping; `None` at the end.
    pub(super) async fn next(&mut self) -> Option<Event> {
        loop {
            match decoded(self.decoder.take(&mut self.buffer))? {
                // A ping with an even id is the client's reply to a keep-alive.
                Some(Event::Ping(number)) if number % 2 == 0 => {}
                Some(Event::Ping(number)) => self.send(spdy::PING, number, &[]).await,
                Some(event) => return Some(event),
                None => self.buffer.extend_from_slice(&self.from.next().await?.0),
            }
        }
    }

    /// Accepts a stream that the client has opened.
    pub(super) async fn accept(&mut self, stream: u32) -> Outlet {
        let block = [std::mem::take(&mut self.prefix), NO_HEADERS].concat();
        self.send(spdy::SYN_REPLY, stream, &block).await;
        Outlet::Stream(self.from.writer.clone(), stream)
    }

    /// Refuses a stream that the client has opened.
    pub(super) async fn refuse(&mut self, stream: u32) {
        self.send(spdy::RST_STREAM, stream, &REFUSED_STREAM.to_be_bytes()).await;
    }

    async fn send(&mut self, kind: u8, number: u32, rest: &[u8]) {
        self.from.writer.send(&[&spdy::control(kind, number, rest)]).await;
    }
}
