//! What the owner asks of the mirror process: one line of JSON for each connection, and one in return.
//!
//! The process of an earlier version keeps running after an upgrade, so fields may only be added.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::protocol::{CopyId, Record};
use crate::stream::{Peer, PrivateKey};
use crate::volume::Status;

const LINE_BYTES_MAX: u64 = 1 << 20;

/// What the process needs to start.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settings {
    /// The socket for its owner. Only root may be able to reach its directory.
    pub socket: PathBuf,
    /// Where it listens for other nodes.
    pub address: SocketAddr,
    /// The key of its streams.
    pub key: PrivateKey,
}

/// A copy on this node, with what Raft says about its volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The copy's directory.
    pub directory: PathBuf,
    /// The copy.
    pub id: CopyId,
    /// The committed record. An older one than the copy has stored is ignored.
    pub record: Record,
    /// The nodes of the other copies.
    pub peers: BTreeMap<CopyId, Peer>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) volume: String,
    pub(super) action: Action,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Update(Placement),
    Watch { known: Option<Box<Status>>, patience_ms: u32 },
    Reserve(u64),
    Serve(PathBuf),
    EndDevice,
    Audit,
    Close,
    BeginShutdown,
    FinishShutdown,
    Exit { is_forced: bool },
}

/// The status after the action, or the reason for a refusal.
pub(super) type Response = Result<Option<Status>, String>;

pub(super) fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    socket.write_all(&[serde_json::to_vec(message)?, b"\n".into()].concat())
}

pub(super) fn receive<T: DeserializeOwned>(socket: &UnixStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(socket.take(LINE_BYTES_MAX)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
