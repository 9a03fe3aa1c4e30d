//! The local connection on which a data plane and its daemon exchange *relayed* frames: the encrypted frames that
//! travel through the mesh, because the direct path to their node does not work.
//!
//! A message holds the id of the other node, the length of each frame but the last one, and the frames. Sending
//! never waits: a message is dropped if the receiver is behind.

use std::fs::{self, Permissions};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rustix::io::retry_on_intr;
use rustix::net::sockopt::{set_socket_send_buffer_size_force, socket_peercred};
use rustix::net::{
    self, AddressFamily, RecvFlags, SendAncillaryBuffer, SendFlags, SocketAddrUnix, SocketFlags,
    SocketType,
};
use rustix::process::getuid;
use swarm_model::id::NodeId;

/// The socket in the data plane's directory.
const SOCKET: &str = "relay";
/// A buffer of this size holds every message.
pub const MESSAGE_MAX: usize = 128 << 10;
/// The size of the send buffer, which limits the unread messages in each direction.
const UNREAD: usize = 512 << 10;
/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 4;

/// The content of a message.
#[derive(Debug, PartialEq, Eq)]
pub struct Frames<'a> {
    /// The node that the frames are for, or that has sent them.
    pub node: NodeId,
    /// The length of each frame but the last one. Never 0.
    pub each: usize,
    /// The frames, one after the other.
    pub bytes: &'a mut [u8],
}

impl<'a> Frames<'a> {
    fn decode(message: &'a mut [u8]) -> Option<Self> {
        let (node, rest) = message.split_first_chunk_mut::<16>()?;
        let (each, bytes) = rest.split_first_chunk_mut::<2>()?;
        let node = NodeId::from_raw(u128::from_be_bytes(*node));
        let each = usize::from(u16::from_be_bytes(*each));
        (each > 0).then_some(Self { node, each, bytes })
    }
}

/// One end of the connection.
#[derive(Debug)]
pub struct Connection(OwnedFd);

impl Connection {
    /// Connects to the data plane in `dir`. No call on the result blocks.
    ///
    /// # Errors
    /// When no data plane runs, or its version cannot relay frames.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let socket = socket(SocketFlags::NONBLOCK)?;
        net::connect(&socket, &SocketAddrUnix::new(dir.join(SOCKET))?)?;
        Ok(Self::new(socket))
    }

    fn new(socket: OwnedFd) -> Self {
        // A smaller buffer works, too.
        set_socket_send_buffer_size_force(&socket, UNREAD).ok();
        Self(socket)
    }

    /// Sends frames, or drops them if the other process is behind or gone. See [`Frames`] for the arguments.
    pub fn send(&self, node: NodeId, each: usize, frames: &[u8]) {
        // The length can come from another node's datagram. The receiver ends the connection if the length is 0.
        let Ok(each @ 1..) = u16::try_from(each) else { return };
        let (node, each) = (node.raw().to_be_bytes(), each.to_be_bytes());
        let parts = [&node[..], &each, frames].map(IoSlice::new);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        net::sendmsg(&self.0, &parts, &mut SendAncillaryBuffer::default(), flags).ok();
    }

    /// Reads a message into `buffer`, which has [`MESSAGE_MAX`] bytes.
    ///
    /// # Errors
    /// `WouldBlock` if the connection comes from [`Self::open`] and no message waits. After any other error, the
    /// connection is unusable.
    pub fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<Frames<'a>> {
        let (length, _) = retry_on_intr(|| net::recv(&self.0, &mut *buffer, RecvFlags::empty()))?;
        // A closed connection gives an empty message.
        Frames::decode(&mut buffer[..length]).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// The socket on which a data plane waits for its daemon.
#[derive(Debug)]
pub(crate) struct Listener(OwnedFd);

impl Listener {
    /// Creates the socket in `dir`. The socket of an earlier data plane is replaced.
    pub(crate) fn bind(dir: &Path) -> io::Result<Self> {
        let (socket, path) = (socket(SocketFlags::empty())?, dir.join(SOCKET));
        Self::remove(dir);
        net::bind(&socket, &SocketAddrUnix::new(&path)?)?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        net::listen(&socket, BACKLOG)?;
        Ok(Self(socket))
    }

    /// Removes the socket from `dir`.
    pub(crate) fn remove(dir: &Path) {
        fs::remove_file(dir.join(SOCKET)).ok();
    }

    /// Waits for a connection. Connections of other users are refused.
    pub(crate) fn accept(&self) -> io::Result<Connection> {
        let socket = net::accept_with(&self.0, SocketFlags::CLOEXEC)?;
        if socket_peercred(&socket)?.uid != getuid() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(Connection::new(socket))
    }
}

/// A socket that keeps the boundaries of messages. A plain datagram socket would queue only
/// `net.unix.max_dgram_qlen` messages, which is 10 by default, and would not report that the other process is
/// gone.
fn socket(flags: SocketFlags) -> io::Result<OwnedFd> {
    let flags = flags | SocketFlags::CLOEXEC;
    Ok(net::socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::from_raw(7);

    #[test]
    fn frames_pass_in_both_directions_and_a_sender_never_waits() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Connection::open(dir.path()).is_err(), "an older data plane has no such socket");
        let listener = Listener::bind(dir.path()).unwrap();
        let daemon = Connection::open(dir.path()).unwrap();
        let plane = listener.accept().unwrap();
        let mut buffer = vec![0; MESSAGE_MAX];
        assert_eq!(daemon.receive(&mut buffer).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        for (from, to) in [(&daemon, &plane), (&plane, &daemon)] {
            // An empty datagram from the mesh must not end the connection.
            from.send(NODE, 0, b"");
            from.send(NODE, 3, b"onetwo");
            let expected = Frames { node: NODE, each: 3, bytes: &mut b"onetwo".to_owned() };
            assert_eq!(to.receive(&mut buffer).unwrap(), expected);
        }

        (0..10_000).for_each(|_| plane.send(NODE, 1400, &[0; 1400]));
        let kept = (0..10_000).take_while(|_| daemon.receive(&mut buffer).is_ok()).count();
        assert!((20..2000).contains(&kept), "{kept}");

        drop(daemon);
        plane.send(NODE, 3, b"one");
        assert!(plane.receive(&mut buffer).is_err());
    }

    #[test]
    fn short_messages_and_frames_without_a_length_are_refused() {
        assert_eq!(Frames::decode(&mut [1; 17]), None);
        assert_eq!(Frames::decode(&mut [0; 40]), None);
    }
}
