//! Sends a snapshot to one follower. The leader first announces the snapshot's length and checksum, then sends the
//! chunks, and finally waits for the follower's response.

use std::time::Duration;

use bytes::Bytes;
use openraft::raft::SnapshotResponse;
use swarm_model::id::NodeId;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, MessageStream, Transport};
use swarm_net::{allowance, frame};

use super::{OPEN_DEADLINE, within};
use crate::types::{Snapshot, Types, Vote};
use crate::wire::{SnapshotAnswer, SnapshotHello};

/// The size of one chunk in bytes. Chunks are small enough not to delay the records on the same connection.
pub(crate) const CHUNK: usize = 256 * 1024;
/// The time that a slow link needs for a chunk and for the one that is still under way before it.
pub(crate) const IN_TRANSIT: Duration = allowance::for_bytes(2 * CHUNK);
/// How long one chunk may wait for the follower.
const CHUNK_DEADLINE: Duration = Duration::from_secs(10).saturating_add(IN_TRANSIT);
/// How long the follower may take to store and install the snapshot.
pub(crate) const INSTALL_DEADLINE: Duration = Duration::from_secs(60).saturating_add(IN_TRANSIT);

/// Why a snapshot was not delivered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("the snapshot could not be sent")]
    Call(#[from] CallError),
    #[error("node {to} received a snapshot that differs from what was sent")]
    Damaged { to: NodeId },
    #[error("node {to} could not install the snapshot: {reason}")]
    Failed { to: NodeId, reason: String },
}

/// Sends `snapshot` and waits until it is installed.
pub(super) async fn send(
    transport: &dyn Transport,
    to: NodeId,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<Types>, SendError> {
    let hello = frame::encode(&SnapshotHello::of((&vote).into(), &snapshot));
    let mut stream = transport.open(to, Method::RaftSnapshot, hello, OPEN_DEADLINE).await?;
    pour(&mut stream, snapshot.snapshot).await?;
    match answer(&mut stream).await? {
        SnapshotAnswer::Installed(vote) => Ok(SnapshotResponse::new(vote.into())),
        SnapshotAnswer::Damaged => Err(SendError::Damaged { to }),
        SnapshotAnswer::Failed(reason) => Err(SendError::Failed { to, reason }),
    }
}

/// Sends the bytes of an announced snapshot in chunks, and finishes the stream.
pub(crate) async fn pour(stream: &mut MessageStream, mut bytes: Bytes) -> Result<(), CallError> {
    while !bytes.is_empty() {
        let chunk = bytes.split_to(CHUNK.min(bytes.len()));
        within(CHUNK_DEADLINE, stream.send(chunk)).await?;
    }
    stream.finish();
    Ok(())
}

async fn answer(stream: &mut MessageStream) -> Result<SnapshotAnswer, CallError> {
    let message = within(INSTALL_DEADLINE, stream.recv()).await?.ok_or(CallError::Closed)?;
    Ok(frame::decode(&message)?)
}
