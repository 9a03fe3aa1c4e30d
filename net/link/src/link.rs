//! An established link, and the limits of its streams. Both ends use the same type.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quinn::{Connection, ConnectionError, RecvStream, SendStream, Side, VarInt};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use swarm_model::public_key::PublicKey;
use swarm_net::tunnel::{Switch, Voucher};
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::codec::invalid;
use crate::stream::Stream;
use crate::tls;
use crate::window::Window;

/// The time to get a free stream, or to name the kind of a new one.
const PATIENCE: Duration = Duration::from_secs(20);
/// Streams that the peer may open beyond those in use. Each costs memory before it is opened.
pub(crate) const SPARE_STREAMS: u32 = 24;
/// The interval at which a site looks for unanswered packets.
const LOOK: Duration = Duration::from_secs(5);

/// What a stream is for. The number is its first byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Targets and summaries.
    Control = 0,
    /// The files of a release.
    Release = 1,
    /// A request to the site's API.
    Command = 2,
    /// A connection to an exported service.
    Service = 3,
    /// Images and programs.
    Transfer = 4,
}

impl Kind {
    const ALL: [Self; 5] =
        [Self::Control, Self::Release, Self::Command, Self::Service, Self::Transfer];

    /// The streams that the hub or a site accepts at once. With a limit for each kind, none starves another.
    const fn streams_max(self, side: Side) -> usize {
        match self {
            Self::Control | Self::Release | Self::Transfer => 8,
            Self::Command => 128,
            // One site may serve all others.
            Self::Service if matches!(side, Side::Client) => 2048,
            Self::Service => 256,
        }
    }

    /// Higher numbers are sent first. The stream of the greeting has 0.
    const fn priority(self) -> i32 {
        match self {
            Self::Control => -1,
            Self::Command | Self::Release => -2,
            Self::Service => -3,
            Self::Transfer => -4,
        }
    }
}

/// A link. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Link {
    connection: Connection,
    /// By kind: the streams that the peer may still open.
    room: Arc<[Arc<Semaphore>; Kind::ALL.len()]>,
    window: Arc<Window>,
    switch: Arc<Switch>,
    /// Keeps the tunnel of an admitted site open.
    voucher: Arc<OnceLock<Option<Voucher>>>,
}

impl Link {
    pub(crate) fn new(connection: Connection, switch: Arc<Switch>) -> Self {
        let room = Arc::new(
            Kind::ALL.map(|it| Arc::new(Semaphore::new(it.streams_max(connection.side())))),
        );
        let window = Window::new(connection.clone());
        Self { connection, room, window, switch, voucher: Arc::default() }
    }

    /// Lifts the limits for strangers.
    pub fn admit(&self) {
        self.voucher.get_or_init(|| self.switch.vouch(self.connection.remote_address()));
        self.window.open();
        self.connection.set_max_concurrent_bi_streams(SPARE_STREAMS.into());
    }

    /// Opens a stream. The peer drops it if it has too many of this kind.
    ///
    /// # Errors
    /// When the link has ended, or the peer accepts no streams.
    pub async fn open(&self, kind: Kind) -> io::Result<Stream> {
        let open = async {
            let (mut writer, reader) = self.connection.open_bi().await.map_err(explain)?;
            writer.set_priority(kind.priority())?;
            writer.write_all(&[kind as u8]).await?;
            let mut stream = Stream::of_halves(Box::new(reader), Box::new(writer));
            stream.widening = Some(self.window.widen());
            Ok(stream)
        };
        timeout(PATIENCE, open).await?
    }

    /// The peer's next stream. Cancel safe.
    ///
    /// # Errors
    /// When the link has ended.
    pub async fn accept(&self) -> io::Result<Incoming> {
        let (writer, reader) = self.connection.accept_bi().await.map_err(explain)?;
        Ok(Incoming { link: self.clone(), writer, reader })
    }

    /// Returns when the peer has left packets unanswered for 10 to 15 s, which is long before the link times out.
    pub async fn unanswered(&self) {
        let counts = || {
            let stats = self.connection.stats();
            (stats.udp_rx.datagrams, stats.udp_tx.datagrams)
        };
        let (mut heard, mut misses) = (counts(), 0);
        while misses < 3 {
            sleep(LOOK.max(self.round_trip() * 2)).await;
            let now = counts();
            if now.0 != heard.0 {
                (heard, misses) = (now, 0);
            } else if now.1 > heard.1 + 2 {
                // A single packet may be an acknowledgement, which gets no answer.
                misses += 1;
            }
        }
    }

    /// Ends the link and all of its streams at once.
    pub fn close(&self) {
        self.connection.close(VarInt::from_u32(0), &[]);
    }

    /// The key that the peer has proven.
    pub fn key(&self) -> Option<PublicKey> {
        let shown =
            self.connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
        tls::key_of(shown.first()?)
    }

    /// The peer's current address.
    pub fn address(&self) -> SocketAddr {
        let address = self.switch.origin(self.connection.remote_address());
        SocketAddr::new(address.ip().to_canonical(), address.port())
    }

    /// The estimated round-trip time.
    pub fn round_trip(&self) -> Duration {
        self.connection.rtt()
    }

    /// The bytes so far in both directions, with the headers of UDP and IPv4.
    pub fn traffic(&self) -> u64 {
        let stats = self.connection.stats();
        [stats.udp_rx, stats.udp_tx].iter().map(|it| it.bytes + it.datagrams * 28).sum()
    }
}

/// A stream of the peer whose kind may not have arrived yet.
#[derive(Debug)]
pub struct Incoming {
    link: Link,
    writer: SendStream,
    reader: RecvStream,
}

impl Incoming {
    /// Waits for the stream's kind.
    ///
    /// # Errors
    /// When the kind is late or unknown, or the peer has too many streams of it.
    pub async fn identify(mut self) -> io::Result<(Kind, Stream)> {
        let number = usize::from(timeout(PATIENCE, self.reader.read_u8()).await??);
        let kind = *Kind::ALL.get(number).ok_or_else(|| invalid("unknown kind of stream"))?;
        let Link { connection, room, .. } = &self.link;
        let permit = room[number].clone().try_acquire_owned().map_err(io::Error::other)?;
        let used = Kind::ALL
            .iter()
            .zip(room.iter())
            .map(|(kind, it)| kind.streams_max(connection.side()) - it.available_permits());
        let used = u32::try_from(used.sum::<usize>()).expect("the limits are small");
        // quinn announces new streams only in steps of an eighth of the limit.
        connection.set_max_concurrent_bi_streams((SPARE_STREAMS + used + used / 2).into());
        self.writer.set_priority(kind.priority()).ok();
        let mut stream = Stream::of_halves(Box::new(self.reader), Box::new(self.writer));
        stream.accepted = Some((permit, self.link.window));
        Ok((kind, stream))
    }
}

/// The end of a connection in words for users. Texts of the peer are left out.
pub(crate) fn explain(error: ConnectionError) -> io::Error {
    let reason = match &error {
        ConnectionError::TimedOut => "no answer",
        ConnectionError::Reset => "the other end has restarted",
        ConnectionError::ConnectionClosed(close)
            if close.error_code == quinn::TransportErrorCode::CONNECTION_REFUSED =>
        {
            return io::Error::new(io::ErrorKind::ConnectionRefused, "the hub is busy");
        }
        ConnectionError::ConnectionClosed(_) | ConnectionError::VersionMismatch => {
            "this is not a hub's port for sites"
        }
        ConnectionError::TransportError(error) => {
            error.reason.trim_start_matches("unexpected error: ")
        }
        _ => "the link was closed",
    };
    io::Error::new(io::ErrorKind::NotConnected, reason)
}
