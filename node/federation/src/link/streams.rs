//! What both ends do with the streams of a link: run their handlers, and relay them between managers.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use swarm_link::{Kind, Link, Stream};
use tokio::time::{Instant, sleep_until, timeout};

/// Streams that are accepted without a pause after a quiet time.
const BURST: u32 = 256;
/// The time for a question or an answer of another manager, which may have to ask over a link.
pub(super) const PATIENCE: Duration = Duration::from_secs(25);
/// The size of such a message.
pub(super) const BYTES_MAX: usize = 4 << 10;

/// Runs a function when it is dropped.
pub(super) struct OnDrop<F: FnMut()>(pub(super) F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// Handles the peer's streams, on average at least `pace` apart. The handlers are dropped when the link ends.
pub(super) async fn serve(
    link: &Link,
    pace: Duration,
    handler: &(dyn Fn(Kind, Stream) -> BoxFuture<'static, ()> + Sync),
) -> io::Error {
    let (mut running, mut due) = (FuturesUnordered::new(), Instant::now());
    loop {
        let next = async move {
            if due > Instant::now() + pace * BURST {
                sleep_until(due - pace * BURST).await;
            }
            link.accept().await
        };
        let incoming = tokio::select! {
            next = next => next,
            Some(()) = running.next() => continue,
        };
        due = due.max(Instant::now()) + pace;
        match incoming {
            Ok(incoming) => running.push(async move {
                if let Ok((kind, stream)) = incoming.identify().await {
                    handler(kind, stream).await;
                }
            }),
            Err(error) => return error,
        }
    }
}

/// Connects another manager's stream to a new stream of `link`.
pub(super) async fn relay(mut peer: Stream, link: Option<Link>, kind: Kind) -> io::Result<()> {
    let opened = link.ok_or(io::ErrorKind::NotConnected)?.open(kind).await?;
    peer.send_bytes(&[]).await?;
    peer.splice(opened).await;
    Ok(())
}

/// The other end of [`relay`].
pub(super) async fn relayed(mut peer: Stream) -> io::Result<Stream> {
    match timeout(PATIENCE, peer.receive_bytes(0)).await? {
        Ok(_ready) => Ok(peer),
        Err(_ended) => Err(io::Error::new(io::ErrorKind::NotConnected, "the link is down")),
    }
}
