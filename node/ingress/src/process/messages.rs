//! The messages on the control socket. They are JSON, because a new daemon also talks to an old proxy.
//!
//! A connection has one request and one response. Each has its length, and at most one socket beside it.

use std::io::{self, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::report::{Counters, Entry};
use crate::table::Table;

/// The revision of the table. It tells apart builds with the same version.
pub const PROTOCOL: u32 = 2;
/// Time limit for each read and write.
const PATIENCE: Duration = Duration::from_secs(10);
const MESSAGE_MAX: u32 = 64 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Status,
    /// Serves a table, and avoids these nodes.
    Serve(Box<Table>, std::collections::BTreeSet<swarm_model::id::NodeId>),
    /// Accepts connections on the socket beside the request.
    Listen {
        has_tls: bool,
    },
    /// Asks for the listening socket of a port.
    Share(u16),
    Log,
    /// Keeps the connection until the process ends.
    Watch,
    /// Stops accepting, and exits after the last connection.
    Drain,
    End,
    Counters,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    Status(Status),
    Log(Vec<(Duration, Entry)>),
    Failed(String),
    Counters(Vec<(String, String, Counters)>),
}

/// The state of a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The version of its program.
    pub version: String,
    /// The [`PROTOCOL`] of its program.
    pub protocol: u32,
    /// The inode of the network from which it reaches tasks.
    pub network: u64,
    /// The ports that it listens on, for HTTP and for HTTPS.
    pub ports: [Option<u16>; 2],
    /// The [marks](crate::table::Challenge::mark) of the challenges that it answers.
    pub challenges: Vec<u64>,
    /// The parts of its table that it cannot use.
    pub faults: Vec<String>,
}

pub(super) fn send(
    mut stream: &UnixStream,
    message: &impl Serialize,
    socket: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    stream.set_write_timeout(Some(PATIENCE))?;
    let text = serde_json::to_vec(message)?;
    let length = u32::try_from(text.len()).map_err(io::Error::other)?.to_be_bytes();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (mut beside, sockets) = (SendAncillaryBuffer::new(&mut space), socket.as_slice());
    if socket.is_some() {
        beside.push(SendAncillaryMessage::ScmRights(sockets));
    }
    let sent = sendmsg(stream, &[IoSlice::new(&length)], &mut beside, SendFlags::NOSIGNAL)?;
    stream.write_all(&length[sent..])?;
    stream.write_all(&text)
}

pub(super) fn receive<T: DeserializeOwned>(
    mut stream: &UnixStream,
) -> io::Result<(T, Option<OwnedFd>)> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (mut beside, mut length) = (RecvAncillaryBuffer::new(&mut space), [0; 4]);
    let got =
        recvmsg(stream, &mut [IoSliceMut::new(&mut length)], &mut beside, RecvFlags::CMSG_CLOEXEC)?;
    let socket = beside.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
        _ => None,
    });
    stream.read_exact(&mut length[got.bytes..])?;
    let mut text = Vec::new();
    stream.take(u32::from_be_bytes(length).min(MESSAGE_MAX).into()).read_to_end(&mut text)?;
    // The parser's errors may quote a key.
    Ok((serde_json::from_slice(&text).or(Err(io::ErrorKind::InvalidData))?, socket))
}
