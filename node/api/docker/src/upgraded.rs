//! A client's connection after an HTTP upgrade.
//!
//! docker-py reads the head of the response through a buffer, but reads the output directly from the socket.
//! Output that arrives before docker-py has read the head ends up in that buffer and is lost. The first output
//! therefore waits until the client has read the head.

use std::io::{self, Cursor};
use std::time::Duration;

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use swarm_runtime::process::has_unread_output;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::time::{Instant, sleep};

/// How long the first output waits for a client that does not read.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two checks whether the client has read the head.
const HEAD_POLL: Duration = Duration::from_millis(2);

/// Splits a connection into a reader and a writer. `None` unless the connection is a Unix socket.
pub(crate) fn split(client: Upgraded) -> Option<(impl AsyncRead + Unpin, Writer)> {
    let parts = client.downcast::<TokioIo<UnixStream>>().ok()?;
    let (from, to) = parts.io.into_inner().into_split();
    Some((Cursor::new(parts.read_buf).chain(from), Writer { to, has_begun: false }))
}

/// Writes to a client. Dropping it ends the output.
#[derive(Debug)]
pub(crate) struct Writer {
    to: OwnedWriteHalf,
    has_begun: bool,
}

impl Writer {
    /// Writes all of `piece`.
    ///
    /// # Errors
    /// When the client has disconnected.
    pub(crate) async fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        if !self.has_begun {
            let end = Instant::now() + HEAD_TIMEOUT;
            while has_unread_output(self.to.as_ref()).unwrap_or(false) && Instant::now() < end {
                sleep(HEAD_POLL).await;
            }
            self.has_begun = true;
        }
        self.to.write_all(piece).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_client_reads_the_head_without_the_output() {
        let (mut server, mut client) = UnixStream::pair().expect("a socket pair");
        server.write_all(b"head").await.expect("is open");
        let mut writer = Writer { to: server.into_split().1, has_begun: false };
        let read = async {
            sleep(HEAD_POLL * 5).await;
            let (mut first, mut second) = (Vec::with_capacity(64), Vec::with_capacity(64));
            client.read_buf(&mut first).await.expect("is open");
            assert_eq!(first, b"head");
            client.read_buf(&mut second).await.expect("is open");
            assert_eq!(second, b"output");
        };
        tokio::join!(writer.write(b"output"), read).0.expect("is open");
    }
}
