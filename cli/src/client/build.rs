//! Streams the context of a build to the node. A thread writes the request body, and the response arrives as
//! lines.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use futures::stream;
use http::header;
use http_body_util::StreamBody;
use hyper::body::Frame;
use swarm_runtime::blocking::Blocking;
use tokio::sync::{mpsc, oneshot};

use super::{Client, Lines, connection};
use crate::exit::Failure;

/// The size of a chunk, and the maximum number of chunks that are queued for the node.
const CHUNK: usize = 128 << 10;
const CHUNKS: usize = 8;

/// Writes the body of a request.
pub(crate) type Producer = Box<dyn FnOnce(&mut dyn Write) -> Result<(), Failure> + Send>;

struct Chunks(mpsc::Sender<io::Result<Frame<Bytes>>>);

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Frame::data(Bytes::copy_from_slice(bytes))));
        sent.map(|()| bytes.len()).map_err(|_closed| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Client {
    /// Sends the data that `produce` writes, and returns the lines of the response. There is no time limit.
    ///
    /// # Errors
    /// The error of `produce`, or one of the errors of [`Client::post`].
    pub(crate) async fn send_body(&self, path: &str, produce: Producer) -> Result<Lines, Failure> {
        let ((chunks, mut body), (fail, mut failed)) = (mpsc::channel(CHUNKS), oneshot::channel());
        let write = move || {
            let mut out = BufWriter::with_capacity(CHUNK, Chunks(chunks.clone()));
            // A failure is not reported if the node has closed the connection, because the node's response then
            // gives the reason.
            if let Err(failure) = produce(&mut out).and_then(|()| Ok(out.flush()?))
                && !chunks.is_closed()
            {
                fail.send(failure).ok();
                // This error aborts the connection, so that the node does not treat the body as complete.
                chunks.blocking_send(Err(io::ErrorKind::Other.into())).ok();
            }
        };
        self.tasks.spawn("request body", Blocking::Threads.run(write));
        let body = StreamBody::new(stream::poll_fn(move |context| body.poll_recv(context)));
        let request = http::Request::post(path).header(header::HOST, "swarm").body(body);
        let request = request
            .map_err(|error| Failure::failed(format!("cannot write the request: {error}")))?;
        let answer = connection::send(&self.destination, request, &self.tasks).await;
        if let Ok(failure) = failed.try_recv() {
            return Err(failure);
        }
        Ok(Lines::new(self.accepted(answer).await?.into_body()))
    }
}
