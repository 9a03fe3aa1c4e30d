//! Carries one TCP connection over a stream. An empty message stands for FIN. Any other end of the stream resets
//! the connection, so that a program never takes a cut for the end of the data.

use std::io;
use std::os::fd::AsFd as _;

use swarm_link::Stream;
use swarm_network::sites;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// With its length, a message fits into one TLS record.
const PART: usize = (16 << 10) - 4;

/// Copies until both directions have ended. The connection must be [guarded](sites::guard).
pub(super) async fn carry(mut connection: TcpStream, stream: Stream) -> io::Result<()> {
    let ((mut reading, mut writing), (mut from, mut to)) = (connection.split(), stream.split());
    let send = async {
        let mut part = vec![0; PART];
        loop {
            let count = reading.read(&mut part).await?;
            // After a failure, the other direction still delivers what has arrived.
            let sent = to.send_bytes(&part[..count]).await;
            if count == 0 || sent.is_err() {
                return Ok::<_, io::Error>(sent);
            }
        }
    };
    let deliver = async {
        loop {
            let part = from.receive_bytes(PART).await?;
            if part.is_empty() {
                return Ok(writing.shutdown().await);
            }
            if let Err(error) = writing.write_all(&part).await {
                return Ok(Err(error));
            }
        }
    };
    let (sent, delivered) = futures::future::try_join(send, deliver).await?;
    sent.and(delivered).and_then(|()| sites::complete(connection.as_fd()))
}
