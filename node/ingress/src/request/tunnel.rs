//! WebSocket. No byte of the client reaches the task as it is until the task has agreed (CVE-2026-2833).

use std::io;
use std::rc::Rc;

use http::header::{CONNECTION, CONTENT_LENGTH, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};

use super::peer::Peer;
use super::record::Record;
use crate::body::{Failure, Progress, Response, answer};
use crate::headers;
use crate::tasks::Relayed;

/// The size of the buffer for each direction.
const BUFFER_BYTES: usize = 4 << 10;

/// Takes a task's 101, and leaves the tunnel with the client's connection.
pub(super) fn accept(
    peer: &Peer,
    request: &mut Parts,
    mut response: http::Response<Relayed>,
    progress: &Rc<Progress>,
    record: &mut Record,
) -> Result<Response, Failure> {
    let is_agreed = request.headers.contains_key(UPGRADE)
        && headers::elements(response.headers(), &UPGRADE)
            .all(|it| it.eq_ignore_ascii_case(b"websocket"))
        && response.headers().contains_key(UPGRADE);
    let client = request.extensions.remove::<OnUpgrade>().filter(|_| is_agreed);
    let refused =
        Failure::new(StatusCode::BAD_GATEWAY, "the service has switched to another protocol");
    let (client, task) = (client.ok_or(refused)?, hyper::upgrade::on(&mut response));
    let mut held = (record.charge.take(), record.place.take());
    held.0.iter_mut().for_each(|charge| charge.shrink_to(2 * BUFFER_BYTES));

    let (head, relayed) = response.into_parts();
    let progress = progress.clone();
    peer.tunnel.set(Some(Box::pin(async move {
        let _held = held;
        let (Ok(client), Ok(task)) = (client.await, task.await) else { return };
        let (from_client, to_client) = tokio::io::split(TokioIo::new(client));
        let (from_task, to_task) = tokio::io::split(TokioIo::new(task));
        let both = async {
            tokio::try_join!(
                copy(from_client, to_task, &progress),
                copy(from_task, to_client, &progress)
            )
        };
        tokio::select! {
            _ = both => {}
            () = relayed.target().lost() => {}
        }
    })));

    let mut response = answer(StatusCode::SWITCHING_PROTOCOLS, "");
    let headers = response.headers_mut();
    *headers = head.headers;
    headers::remove_hop_by_hop(headers);
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    Ok(response)
}

/// Copies one direction. WebSocket has no half-closed connections, so its end is an error that ends the other.
async fn copy(
    mut from: ReadHalf<TokioIo<Upgraded>>,
    mut to: WriteHalf<TokioIo<Upgraded>>,
    progress: &Progress,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        progress.advance();
        to.write_all(&buffer).await?;
        to.flush().await?;
        buffer.clear();
    }
    to.shutdown().await?;
    Err(io::ErrorKind::UnexpectedEof.into())
}
