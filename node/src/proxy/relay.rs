//! Copies the data of a TCP connection to a mesh stream or to another connection, and back.
//!
//! Each direction ends on its own, so half-closed connections work. Anything but an orderly close is passed on as
//! a reset, so a program never mistakes truncated data for complete data. Each direction buffers one message.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join;
use rustix::net::sockopt::{set_socket_keepalive, set_socket_linger, set_tcp_keepidle};
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

use super::wire::{DATA_MAX, Message};

/// Idle time after which the kernel checks whether the other end still exists.
const KEEP_ALIVE: Duration = Duration::from_secs(60);

/// A TCP connection that is reset unless it is closed cleanly. The reset is sent even if the daemon is killed.
#[derive(Debug)]
pub(super) struct Connection(TcpStream);

/// The connection or the stream broke.
struct Broken;

impl Connection {
    pub(super) fn new(socket: TcpStream) -> Self {
        // These calls fail only if the connection is already broken, and then the first read reports the error.
        socket.set_nodelay(true).ok();
        set_socket_linger(&socket, Some(Duration::ZERO)).ok();
        set_socket_keepalive(&socket, true).ok();
        set_tcp_keepidle(&socket, KEEP_ALIVE).ok();
        Self(socket)
    }

    /// Closes the connection after the kernel has sent the remaining data.
    fn close(self) {
        set_socket_linger(&self.0, None).ok();
    }

    /// Relays between two connections of this node.
    pub(super) async fn relay_to(mut self, mut other: Self) {
        let ((from_self, to_self), (from_other, to_other)) = (self.0.split(), other.0.split());
        let both = try_join(copy(from_self, to_other), copy(from_other, to_self));
        if both.await.is_ok() {
            self.close();
            other.close();
        }
    }

    /// Relays between this connection and another node.
    pub(super) async fn relay(mut self, stream: MessageStream) {
        let ((reading, writing), (sender, receiver)) = (self.0.split(), stream.split());
        let was_reset = AtomicBool::new(false);
        let both =
            try_join(send(reading, sender, &was_reset), deliver(receiver, writing, &was_reset));
        if both.await.is_ok() {
            self.close();
        }
    }
}

/// Waits until the socket has failed. Does not clear the error, so the next read still reports it.
///
/// This is how the relay detects an idle peer that has closed its socket. At first, such a peer looks the same as
/// a peer that has only stopped sending. The socket fails only when the peer's
/// kernel answers a keep-alive probe with a reset.
async fn failure(socket: &WriteHalf<'_>) {
    socket.ready(Interest::ERROR).await.ok();
}

/// Copies one direction between two sockets. If the socket of `to` fails while there is nothing to copy, the
/// result is not an error, because the opposite direction may still have a response to read from that socket.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let mut part = vec![0; DATA_MAX];
    loop {
        let count = tokio::select! {
            read = from.read(&mut part) => read?,
            () = failure(&to) => return Ok(()),
        };
        if count == 0 {
            return to.shutdown().await;
        }
        to.write_all(&part[..count]).await?;
    }
}

/// Sends the socket's data to the other node. If that node no longer reads, the result is not an error, because
/// the node may still have a response to send. `deliver` sets `was_reset` if it has seen a reset of the socket.
async fn send(
    mut from: ReadHalf<'_>,
    mut to: MessageSender,
    was_reset: &AtomicBool,
) -> Result<(), Broken> {
    let (mut part, mut unread) = (vec![0; DATA_MAX], to.closed());
    loop {
        let read = tokio::select! {
            read = from.read(&mut part) => read,
            () = &mut unread => return Ok(()),
        };
        let message = match read {
            Ok(0) if !was_reset.load(Ordering::Relaxed) => Message::End,
            Ok(0) | Err(_) => return Err(Broken),
            Ok(count) => Message::Data(Bytes::copy_from_slice(&part[..count])),
        };
        if to.send(message.encode()).await.is_err() || message == Message::End {
            return Ok(());
        }
    }
}

/// Writes the other node's data to the socket. Returns without an error if the program no longer reads, because
/// the program's response may still be waiting in the socket.
async fn deliver(
    mut from: MessageReceiver,
    mut to: WriteHalf<'_>,
    was_reset: &AtomicBool,
) -> Result<(), Broken> {
    loop {
        let received = tokio::select! {
            received = from.recv() => received,
            () = failure(&to) => return Ok(()),
        };
        match received.ok().flatten().as_ref().and_then(Message::decode) {
            Some(Message::Data(data)) => {
                if let Err(error) = to.write_all(&data).await {
                    // Any error except `BrokenPipe` counts as a reset. Record it for `send`, because the kernel
                    // reports a reset only once: to `send`, the next read looks like a clean end of the data.
                    was_reset.store(error.kind() != ErrorKind::BrokenPipe, Ordering::Relaxed);
                    return Ok(());
                }
            }
            Some(Message::End) => {
                to.shutdown().await.ok();
                return Ok(());
            }
            Some(Message::Connected | Message::Refused(_)) | None => return Err(Broken),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join, join3};
    use tokio::net::TcpListener;

    use super::*;

    /// A connected pair of sockets: the program's end and the proxy's end.
    async fn pair() -> (TcpStream, Connection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let program = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (program, Connection::new(listener.accept().await.unwrap().0))
    }

    /// A client, a server, and the proxies between them.
    async fn connected(is_local: bool) -> (TcpStream, TcpStream, impl Future<Output = ()>) {
        let ((client, entry), (server, exit)) = (pair().await, pair().await);
        let (near, far) = MessageStream::pair(2);
        let proxies = async move {
            match is_local {
                true => entry.relay_to(exit).await,
                false => drop(join(entry.relay(near), exit.relay(far)).await),
            }
        };
        (client, server, proxies)
    }

    #[test(one_thread)]
    async fn an_answer_follows_the_end_of_the_request() {
        for is_local in [false, true] {
            let (mut client, mut server, proxies) = connected(is_local).await;
            let request: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
            let ask = async {
                client.write_all(&request).await.unwrap();
                client.shutdown().await.unwrap();
                let mut answer = Vec::new();
                client.read_to_end(&mut answer).await.unwrap();
                assert!(
                    answer == request,
                    "the echo must equal the request; it has {} bytes",
                    answer.len()
                );
            };
            let echo = async move {
                let mut all = Vec::new();
                server.read_to_end(&mut all).await.unwrap();
                server.write_all(&all).await.unwrap();
            };
            join3(ask, echo, proxies).await;
        }
    }

    #[test(one_thread)]
    async fn a_reset_arrives_as_a_reset() {
        for is_local in [false, true] {
            let (mut client, server, proxies) = connected(is_local).await;
            drop(Connection::new(server));
            let (read, ()) = join(client.read(&mut [0]), proxies).await;
            assert_eq!(read.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
        }
    }

    #[test(one_thread)]
    async fn a_silent_client_does_not_keep_the_connection_to_a_server_that_is_gone() {
        for is_local in [false, true] {
            let (mut client, mut server, proxies) = connected(is_local).await;
            let end = async {
                server.shutdown().await.unwrap();
                assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
                // This reset simulates the answer to a keep-alive probe.
                drop(Connection::new(server));
            };
            tokio::time::timeout(Duration::from_secs(10), join(end, proxies)).await.unwrap();
        }
    }

    #[test(one_thread)]
    async fn a_lost_node_resets_the_connection() {
        let ((mut client, entry), (near, far)) = (pair().await, MessageStream::pair(2));
        drop(far);
        let (read, ()) = join(client.read(&mut [0]), entry.relay(near)).await;
        assert_eq!(read.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
    }
}
