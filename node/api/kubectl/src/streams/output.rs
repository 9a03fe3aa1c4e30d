//! A response that a client wants as the messages of a WebSocket.

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};

use super::handshake;
use super::link::Transport;
use crate::call::Call;
use crate::reply::{Error, Reply};

/// Sends `pieces` until they end or the client leaves.
///
/// # Errors
/// When the client asks for another protocol.
pub(crate) fn output(call: &Call, mut pieces: BoxStream<'static, Bytes>) -> Result<Reply, Error> {
    let known = ["binary.k8s.io", ""].map(|it| (Transport::WebSocket, it));
    handshake::accept(call, handshake::choose(call, &known)?, move |from| {
        let to = from.writer.clone();
        let send = async move {
            while let Some(piece) = pieces.next().await {
                to.send(&[&piece]).await;
            }
        };
        let listen = async { while from.next().await.is_some() {} };
        futures::future::select(send.boxed(), listen.boxed()).map(drop).boxed()
    })
}
