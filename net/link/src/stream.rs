//! A stream of bytes in both directions, which can also carry messages. It has no deadlines of its own.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io, mem};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use crate::codec::{decode, encode, invalid};
use crate::window::{Widening, Window};

/// A message begins with its length.
const HEAD: usize = size_of::<u32>();
/// The most bytes that are reserved before they have arrived.
const PART: usize = 16 << 10;

type Reader = Box<dyn AsyncRead + Send + Sync + Unpin>;
type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// A stream. Dropping it delivers what was written. A relay that breaks reads like an orderly end.
pub struct Stream {
    reader: Reader,
    writer: Writer,
    /// The part of a message that has arrived.
    partial: Vec<u8>,
    /// For a stream of the peer: its share of the link's limit, and the link's window.
    pub(crate) accepted: Option<(OwnedSemaphorePermit, Arc<Window>)>,
    /// For a stream that this end has opened.
    pub(crate) widening: Option<Widening>,
}

impl Stream {
    /// Wraps any stream of bytes.
    pub fn new(io: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> Self {
        let (reader, writer) = tokio::io::split(io);
        Self::of_halves(Box::new(reader), Box::new(writer))
    }

    pub(crate) fn of_halves(reader: Reader, writer: Writer) -> Self {
        Self { reader, writer, partial: Vec::new(), accepted: None, widening: None }
    }

    /// A stream that only reads, and one that only writes.
    pub fn split(mut self) -> (Self, Self) {
        let writer = mem::replace(&mut self.writer, Box::new(tokio::io::sink()));
        (self, Self::of_halves(Box::new(tokio::io::empty()), writer))
    }

    /// Sends a message. Not cancel safe.
    ///
    /// # Errors
    /// When the stream is broken.
    pub async fn send<T: Serialize + ?Sized>(&mut self, message: &T) -> io::Result<()> {
        self.send_bytes(&encode(message)).await
    }

    /// Sends bytes as one message. Not cancel safe.
    ///
    /// # Errors
    /// When the stream is broken.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let (first, rest) = bytes.split_at(bytes.len().min(PART));
        self.writer.write_all(&[&length.to_be_bytes(), first].concat()).await?;
        self.writer.write_all(rest).await?;
        self.writer.flush().await
    }

    /// Receives a message of at most `bytes_max` bytes. Cancel safe.
    ///
    /// # Errors
    /// `UnexpectedEof` at the end of the stream; `InvalidData` for a message that is too large or unreadable.
    pub async fn receive<T: DeserializeOwned>(&mut self, bytes_max: usize) -> io::Result<T> {
        decode(&self.receive_bytes(bytes_max).await?)
    }

    /// Receives the bytes of one message, and reads nothing beyond it. Cancel safe.
    ///
    /// # Errors
    /// As [`Self::receive`].
    pub async fn receive_bytes(&mut self, bytes_max: usize) -> io::Result<Vec<u8>> {
        loop {
            let length =
                self.partial.first_chunk().map_or(0, |head| u32::from_be_bytes(*head) as usize);
            if length > bytes_max {
                return Err(invalid(&format!(
                    "a message has {length} bytes, and the limit is {bytes_max}"
                )));
            }
            let missing = HEAD + length - self.partial.len();
            if missing == 0 {
                self.partial.drain(..HEAD);
                return Ok(mem::take(&mut self.partial));
            }
            self.partial.reserve(missing.min(PART));
            if (&mut self.reader).take(missing as u64).read_buf(&mut self.partial).await? == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the other end has closed the stream",
                ));
            }
        }
    }

    /// Copies in both directions until both have ended, or one of the streams breaks.
    pub async fn splice(self, other: Self) {
        let _widenings = [&self, &other].map(|it| it.accepted.as_ref().map(|(_, it)| it.widen()));
        let both = futures::future::try_join(
            pump(self.reader, other.writer),
            pump(other.reader, self.writer),
        );
        both.await.ok();
    }
}

/// A failed write ends only this direction: the peer may have answered and left, and its answer is still wanted.
async fn pump(mut from: Reader, mut to: Writer) -> io::Result<()> {
    let mut part = Vec::with_capacity(PART);
    while from.read_buf(&mut part).await? > 0
        && to.write_all(&part).await.is_ok()
        && to.flush().await.is_ok()
    {
        part.clear();
    }
    to.shutdown().await.ok();
    Ok(())
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, into)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(context)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Stream")
    }
}
