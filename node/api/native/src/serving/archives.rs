//! Bridges HTTP bodies and blocking threads: a thread reads a request body, or writes a response body.
//!
//! Only a few chunks are in memory at a time.

use std::io::{self, BufWriter, Read, Write};

use axum::body::{Body, Bytes};
use futures::{StreamExt as _, stream};
use swarm_net::task::TaskGroup;
use swarm_runtime::blocking::Blocking;
use tokio::sync::mpsc;

/// Maximum number of chunks that wait for the other end.
const CHUNKS: usize = 8;
/// The size of the chunks of a response.
const CHUNK: usize = 128 << 10;

/// A request's body, for a thread that reads it. An empty chunk marks the end of the body. If the empty chunk
/// never arrives, the connection has broken.
#[derive(Debug)]
pub(crate) struct BodyReader {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    chunk: Bytes,
    is_over: bool,
}

impl BodyReader {
    /// Reads `body` to its end in a task of `tasks`. The whole body must be consumed, because a client reads an
    /// error response only after it has sent everything.
    pub(crate) fn new(body: Body, tasks: &TaskGroup) -> Self {
        let (sender, chunks) = mpsc::channel(CHUNKS);
        let mut body = body.into_data_stream();
        let stop = tasks.token();
        let read = async move {
            while let Some(chunk) = body.next().await {
                let is_last = chunk.is_err();
                if !chunk.as_ref().is_ok_and(Bytes::is_empty) {
                    // The reader is gone if the request was refused.
                    let _unread = sender.send(chunk.map_err(io::Error::other)).await;
                }
                if is_last {
                    return;
                }
            }
            let _unread = sender.send(Ok(Bytes::new())).await;
        };
        tasks.spawn("request body", async move {
            let _stopped = stop.run_until_cancelled(read).await;
        });
        Self { chunks, chunk: Bytes::new(), is_over: false }
    }
}

fn broken() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection broke")
}

impl Read for BodyReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.is_over {
            self.chunk = self.chunks.blocking_recv().unwrap_or_else(|| Err(broken()))?;
            self.is_over = self.chunk.is_empty();
        }
        let count = to.len().min(self.chunk.len());
        to[..count].copy_from_slice(&self.chunk.split_to(count));
        Ok(count)
    }
}

/// The sending end of a response body, for a thread that writes the body.
#[derive(Debug)]
pub(crate) struct BodyWriter<E>(mpsc::Sender<Result<Bytes, E>>);

impl<E> Write for BodyWriter<E> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() {
            let gone = |_closed| io::Error::from(io::ErrorKind::BrokenPipe);
            self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes))).map_err(gone)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `write` in a thread, and returns its output as a response body. If `write` fails after it has written
/// something, the connection is aborted, so that the client notices that the body is incomplete.
///
/// # Errors
/// The error of `write`, if `write` fails before it has written anything.
pub(crate) async fn written<E>(
    tasks: &TaskGroup,
    write: impl FnOnce(BufWriter<BodyWriter<E>>) -> Result<(), E> + Send + 'static,
) -> Result<Body, E>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let (sender, mut chunks) = mpsc::channel(CHUNKS);
    let writer = BufWriter::with_capacity(CHUNK, BodyWriter(sender.clone()));
    let write = move || {
        let end = write(writer).map(|()| Bytes::new());
        // The reader may be gone.
        let _unread = sender.blocking_send(end);
    };
    tasks.spawn("answer body", Blocking::Threads.run(write));
    let first = match chunks.recv().await {
        Some(Err(error)) => return Err(error),
        first => first,
    };
    let rest = stream::unfold(Some((Some(first), chunks)), |state| async {
        let (first, mut chunks) = state?;
        let chunk = match first {
            Some(first) => first,
            None => chunks.recv().await,
        };
        match chunk {
            Some(Ok(end)) if end.is_empty() => None,
            Some(Ok(chunk)) => Some((Ok(chunk), Some((None, chunks)))),
            Some(Err(error)) => Some((Err(io::Error::other(error)), None)),
            None => Some((Err(broken()), None)),
        }
    });
    Ok(Body::from_stream(rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;

    #[tokio::test]
    async fn a_body_is_read_to_its_end_and_a_broken_one_is_an_error() {
        let tasks = TaskGroup::new();
        let read = async |chunks: Vec<io::Result<Bytes>>| {
            let mut body = BodyReader::new(Body::from_stream(stream::iter(chunks)), &tasks);
            let read = move || {
                let mut text = String::new();
                body.read_to_string(&mut text).map(|_length| text)
            };
            Blocking::Threads.run(read).await
        };
        let chunk = |text: &'static str| Ok(Bytes::from_static(text.as_bytes()));
        assert_eq!(read(vec![chunk("a"), chunk(""), chunk("bc")]).await.expect("whole"), "abc");
        let error = read(vec![chunk("a"), Err(broken()), chunk("b")]).await.expect_err("broken");
        assert!(error.to_string().contains("the connection broke"), "{error}");
    }

    #[tokio::test]
    async fn an_early_error_is_an_answer_and_a_later_one_breaks_the_body() {
        let tasks = TaskGroup::new();
        let whole = written(&tasks, |mut to| to.write_all(&[7; 3 * CHUNK + 1])).await;
        let whole = whole.expect("begins").collect().await.expect("ends").to_bytes();
        assert_eq!(whole, vec![7; 3 * CHUNK + 1]);
        let refused = written(&tasks, |_to| Err(io::Error::other("no such image"))).await;
        assert_eq!(refused.expect_err("refused").to_string(), "no such image");
        let broken = written(&tasks, |mut to| {
            to.write_all(&[7; 2 * CHUNK])?;
            Err(io::Error::other("the disk is gone"))
        });
        let broken = broken.await.expect("begins").collect().await;
        assert!(broken.is_err(), "the body ends with an error");
    }
}
