//! Receives a snapshot in chunks and installs it when it is complete and intact.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft::errors::RaftError;
use openraft::raft::AppendError;
use swarm_file::blocking::Blocking;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::transport::{CallError, MessageStream, Peer};
use swarm_state::codec::SNAPSHOT_BYTES_MAX;
use swarm_state::machine::Machine;

use super::{Guard, Raft, speaks_for_itself};
use crate::network::{IN_TRANSIT, within};
use crate::types::{AppendRequest, Snapshot, SnapshotMeta, Types, Vote};
use crate::wire::{SnapshotAnswer, SnapshotHello};

/// Time limit for the next chunk.
const CHUNK_DEADLINE: Duration = Duration::from_secs(30);

/// Receives one snapshot and reports the result.
pub(super) async fn receive(
    raft: &Raft,
    guard: &Guard,
    work: Blocking,
    from: Peer,
    hello: &[u8],
    mut stream: MessageStream,
) {
    let installed = async {
        let hello: SnapshotHello = frame::decode(hello)?;
        speaks_for_itself(from, hello.vote)?;
        install(raft, guard, work, from.node_id, hello, &mut stream).await
    };
    let answer = match installed.await {
        Ok(answer) => answer,
        Err(error) => {
            tracing::debug!(peer = %from.node_id, %error, "snapshot transfer interrupted");
            return;
        }
    };
    match &answer {
        SnapshotAnswer::Installed(_) => {}
        SnapshotAnswer::Damaged => {
            tracing::warn!(peer = %from.node_id, "snapshot arrived damaged");
        }
        SnapshotAnswer::Failed(reason) => {
            tracing::warn!(peer = %from.node_id, error = %reason, "snapshot not installed");
        }
    }
    if let Err(error) = stream.send(frame::encode(&answer)).await {
        tracing::debug!(peer = %from.node_id, %error, "snapshot answer not sent");
        return;
    }
    stream.finish();
    // Wait until the leader has read the answer, because returning drops the stream and thus ends it.
    drop(stream.recv().await);
}

/// Collects the chunks that were announced, and installs them if they are a valid state.
pub(crate) async fn install(
    raft: &Raft,
    guard: &Guard,
    work: Blocking,
    from: NodeId,
    hello: SnapshotHello,
    stream: &mut MessageStream,
) -> Result<SnapshotAnswer, CallError> {
    guard.note_if_older(hello.vote.term);
    let meta = match SnapshotMeta::try_from(hello.head) {
        Ok(meta) => meta,
        Err(reason) => return Ok(SnapshotAnswer::Failed(reason)),
    };
    if let Some(last) = meta.last_log_id
        && !guard.allows_snapshot(from, last).await
    {
        let reason = "it contradicts records that are committed here".to_owned();
        return Ok(SnapshotAnswer::Failed(reason));
    }
    let length = match usize::try_from(hello.length) {
        Ok(length) if length <= SNAPSHOT_BYTES_MAX => length,
        Ok(_) | Err(_) => {
            let reason = format!("{} bytes are over the limit", hello.length);
            return Ok(SnapshotAnswer::Failed(reason));
        }
    };
    let Some(bytes) = collect(stream, length).await? else {
        return Ok(SnapshotAnswer::Damaged);
    };
    if crc32c::crc32c(&bytes) != hello.crc {
        return Ok(SnapshotAnswer::Damaged);
    }
    // Check the snapshot first, because openraft treats a snapshot that cannot be installed as a disk failure.
    let state = bytes.clone();
    let checked =
        work.try_run(move || Machine::restore(&state).map(drop).map_err(io::Error::other));
    if let Err(error) = checked.await {
        return Ok(SnapshotAnswer::Failed(error.to_string()));
    }
    let snapshot = Snapshot { meta, snapshot: bytes };
    match accept(raft, Vote::from(hello.vote), snapshot).await {
        Ok(vote) => Ok(SnapshotAnswer::Installed((&vote).into())),
        Err(fatal) => Ok(SnapshotAnswer::Failed(fatal.to_string())),
    }
}

/// Passes a snapshot to openraft, and returns this node's vote. `vote` identifies the leader that sent the
/// snapshot.
///
/// If the log already has the snapshot's last record and later records, the snapshot only proves that its last
/// record is committed (Raft paper, figure 13, step 6). In that case, openraft is given a heartbeat instead of the
/// snapshot. If it were given the snapshot, openraft would install it anyway, and would rewind its write position
/// past records that are already stored.
async fn accept(raft: &Raft, vote: Vote, snapshot: Snapshot) -> Result<Vote, RaftError<Types>> {
    let last = snapshot.meta.last_log_id;
    let is_in_log = raft.with_raft_state(move |state| {
        let log = &state.log_ids;
        last.is_some_and(|last| log.get(last.index) == Some(last) && log.last() > Some(&last))
    });
    if is_in_log.await? {
        let heartbeat =
            AppendRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: last };
        match raft.append_entries(heartbeat).await? {
            Ok(_matched) => {
                return Ok(vote);
            }
            Err(AppendError::HigherVote(higher)) => return Ok(higher),
            // The log has changed since the check.
            Err(AppendError::Conflict { .. }) => {}
        }
    }
    Ok(raft.install_full_snapshot(vote, snapshot).await?.vote)
}

/// Collects all chunks; `None` unless they total exactly `length` bytes. Memory is allocated only as the bytes
/// arrive.
async fn collect(stream: &mut MessageStream, length: usize) -> Result<Option<Bytes>, CallError> {
    let mut bytes = BytesMut::new();
    while let Some(chunk) = within(CHUNK_DEADLINE + IN_TRANSIT, stream.recv()).await? {
        if bytes.len() + chunk.len() > length {
            return Ok(None);
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((bytes.len() == length).then(|| bytes.freeze()))
}
