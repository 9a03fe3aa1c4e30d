//! Lets h2 read only a few frames before the tasks of its streams get their turn, and take them.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::memory::Account;

/// The length of what a client sends before its first frame, and of the head of a frame (RFC 9113, 3.4 and 4.1).
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const END_HEADERS: u8 = 4;
/// The bytes of one turn. Of a large frame, only the beginning counts.
const TURN_BYTES: usize = 4 << 10;
const COUNTED_BYTES_MAX: usize = 256;
/// With more frames in a turn, or with a head in several frames, h2 keeps up to [`UNUSUAL_BYTES`] more.
const USUAL_FRAMES: usize = 64;
const UNUSUAL_BYTES: usize = 256 << 10;

pub(crate) struct Paced<S> {
    stream: S,
    /// The account of a client, until it has been charged for being unusual.
    account: Option<Rc<Account>>,
    /// The beginning of the next frame's head, and the bytes that come before that frame.
    head: Vec<u8>,
    skipped: usize,
    /// The bytes and frames of this turn.
    counted: usize,
    frames: usize,
}

impl<S> Paced<S> {
    pub(crate) fn of_task(stream: S) -> Self {
        Self { stream, account: None, head: Vec::new(), skipped: 0, counted: 0, frames: 0 }
    }

    pub(crate) fn of_client(stream: S, account: Rc<Account>) -> Self {
        Self { account: Some(account), skipped: PREFACE_BYTES, ..Self::of_task(stream) }
    }

    /// Counts the frames that begin in these bytes, and tells whether they are usual.
    fn count(&mut self, mut bytes: &[u8]) -> bool {
        let mut is_usual = true;
        loop {
            let skipped = self.skipped.min(bytes.len());
            let (head, rest) = bytes[skipped..]
                .split_at((HEAD_BYTES - self.head.len()).min(bytes.len() - skipped));
            self.head.extend_from_slice(head);
            (bytes, self.skipped) = (rest, self.skipped - skipped);
            let [high, middle, low, kind, flags, _, _, _, _] = self.head[..] else {
                return is_usual;
            };
            self.head.clear();
            self.skipped = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
            self.counted += COUNTED_BYTES_MAX.min(HEAD_BYTES + self.skipped);
            self.frames += 1;
            is_usual &=
                self.frames <= USUAL_FRAMES && (kind != HEADERS || flags & END_HEADERS != 0);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(left) = TURN_BYTES.checked_sub(self.counted).filter(|left| *left > 0) else {
            (self.counted, self.frames) = (0, 0);
            context.waker().wake_by_ref();
            return Poll::Pending;
        };
        let mut part = ReadBuf::new(
            buffer.initialize_unfilled_to(buffer.remaining().min(self.skipped + left)),
        );
        let read = Pin::new(&mut self.stream).poll_read(context, &mut part);
        if read.is_pending() {
            (self.counted, self.frames) = (0, 0);
        }
        ready!(read)?;

        let (length, is_usual) = (part.filled().len(), self.count(part.filled()));
        buffer.advance(length);
        if let Some(account) = self.account.take_if(|_| !is_usual) {
            account.grow(UNUSUAL_BYTES).ok_or(io::ErrorKind::OutOfMemory)?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
