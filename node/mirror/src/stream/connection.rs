//! Messages over TLS, with blocking halves for two threads.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::Connection;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Peer;
use super::keys::{Identity, PublicKey};

/// Holds the largest write, and the marks of a volume of 32 TiB.
const MESSAGE_BYTES_MAX: usize = 2 << 20;
/// A message is encrypted in parts. With more copies of a large one, the allocator would return its memory to the
/// kernel after each write.
const PART_BYTES: usize = 64 << 10;
const READ_BYTES: usize = 32 << 10;
/// The most reads of a handshake. With the timeout of each, this limits how long a stranger keeps a thread.
const HANDSHAKE_READS_MAX: usize = 8;

#[derive(Debug)]
struct Shared {
    socket: TcpStream,
    /// Never held during a call on the socket.
    tls: Mutex<Connection>,
    /// Keeps the messages and their records in order.
    sending: Mutex<()>,
}

/// Sends messages, and can end the connection from any thread.
#[derive(Debug, Clone)]
pub(crate) struct Sender(Arc<Shared>);

/// Receives messages. Dropping it ends the connection.
#[derive(Debug)]
pub(crate) struct Receiver {
    shared: Arc<Shared>,
    raw: BufReader<TcpStream>,
}

/// Each step may take `patience`, and so may each later read and write.
pub(crate) fn connect(
    identity: &Identity,
    peer: &Peer,
    patience: Duration,
) -> io::Result<Receiver> {
    let socket = TcpStream::connect_timeout(&peer.address, patience)?;
    Receiver::greet(socket, identity.client(&peer.key).map_err(io::Error::other)?, patience)
}

/// Accepts a client that has one of the `known` keys, and returns that key.
pub(crate) fn accept(
    identity: &Identity,
    known: Vec<PublicKey>,
    socket: TcpStream,
    patience: Duration,
) -> io::Result<(Receiver, PublicKey)> {
    let receiver =
        Receiver::greet(socket, identity.server(known).map_err(io::Error::other)?, patience)?;
    let key =
        receiver.shared.tls.lock().peer_certificates().and_then(|it| Some(it.first()?.to_vec()));
    Ok((receiver, PublicKey(key.ok_or(io::ErrorKind::PermissionDenied)?)))
}

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<MESSAGE_BYTES_MAX>()
}

impl Sender {
    /// A failure ends the connection, so that no later message arrives.
    pub(crate) fn send(&self, message: &impl Serialize) -> io::Result<()> {
        let mut frame = vec![0; 4];
        bincode::serde::encode_into_std_write(message, &mut frame, config())
            .expect("messages have only plain values");
        let length = u32::try_from(frame.len() - 4).expect("messages are small");
        frame[..4].copy_from_slice(&length.to_le_bytes());
        let _in_order = self.0.sending.lock();
        frame.chunks(PART_BYTES).try_for_each(|it| self.transmit(it)).inspect_err(|_| self.close())
    }

    fn transmit(&self, plain: &[u8]) -> io::Result<()> {
        let mut records = Vec::with_capacity(plain.len() + plain.len() / 256 + 64);
        {
            let mut tls = self.0.tls.lock();
            tls.writer().write_all(plain)?;
            while tls.wants_write() {
                tls.write_tls(&mut records)?;
            }
        }
        (&self.0.socket).write_all(&records)
    }

    /// Wakes the threads that wait for this connection. The peer gets a reset in place of the queued bytes.
    pub(crate) fn close(&self) {
        let _lingers =
            rustix::net::sockopt::set_socket_linger(&self.0.socket, Some(Duration::ZERO));
        let _was_open = self.0.socket.shutdown(Shutdown::Both);
    }

    /// Sets how long a send may make no progress.
    pub(crate) fn set_patience(&self, patience: Duration) -> io::Result<()> {
        self.0.socket.set_write_timeout(Some(patience))
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Receiver {
    fn greet(socket: TcpStream, mut tls: Connection, patience: Duration) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        tls.set_buffer_limit(None);
        let raw = BufReader::with_capacity(READ_BYTES, socket.try_clone()?);
        let shared = Arc::new(Shared { socket, tls: tls.into(), sending: Mutex::new(()) });
        let mut receiver = Self { shared, raw };
        receiver.set_patience(Some(patience))?;
        receiver.sender().set_patience(patience)?;

        for _ in 0..HANDSHAKE_READS_MAX {
            receiver.sender().transmit(&[])?;
            if !receiver.shared.tls.lock().is_handshaking() {
                return Ok(receiver);
            }
            receiver.feed()?;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    pub(crate) fn sender(&self) -> Sender {
        Sender(self.shared.clone())
    }

    /// Sets how long a read may wait.
    pub(crate) fn set_patience(&self, patience: Option<Duration>) -> io::Result<()> {
        self.shared.socket.set_read_timeout(patience)
    }

    /// Waits for `duration`. A message or the end of the connection is an error.
    pub(crate) fn expect_silence(&mut self, duration: Duration) -> io::Result<()> {
        self.set_patience(Some(duration))?;
        match self.read(&mut [0]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            read => read.and(Err(io::ErrorKind::InvalidData.into())),
        }
    }

    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut length = [0; 4];
        self.read_exact(&mut length)?;
        let length = usize::try_from(u32::from_le_bytes(length)).ok();
        let length =
            length.filter(|it| *it <= MESSAGE_BYTES_MAX).ok_or(io::ErrorKind::InvalidData)?;
        let mut frame = vec![0; length];
        self.read_exact(&mut frame)?;
        let decoded = bincode::serde::decode_from_slice(&frame, config());
        decoded.map(|(message, _)| message).map_err(io::Error::other)
    }

    /// Passes some bytes from the socket to TLS.
    fn feed(&mut self) -> io::Result<()> {
        let mut raw = self.raw.fill_buf()?;
        if raw.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut tls = self.shared.tls.lock();
        let taken = tls.read_tls(&mut raw)?;
        self.raw.consume(taken);
        tls.process_new_packets().map(drop).map_err(io::Error::other)
    }
}

impl Read for Receiver {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.shared.tls.lock().reader().read(into);
            match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.feed()?,
                read => return read,
            }
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.sender().close();
    }
}
