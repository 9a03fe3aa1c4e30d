//! The UDP sockets of both ends, and a connection up to its greeting.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    Endpoint, EndpointConfig, IdleTimeout, Runtime as _, TokioRuntime, TransportConfig, VarInt,
};
use quinn_proto::RandomConnectionIdGenerator;
use ring::hmac;
use swarm_model::public_key::PublicKey;
use swarm_net::tunnel::{Host, Internet, Service, Switch, TcpPort, Tunnel};
use tokio::time::{Instant, timeout};

use crate::admission::{Admission, Verdict};
use crate::greeting::{BYTES_MAX, Greeting};
use crate::key::ClusterKey;
use crate::link::{Link, SPARE_STREAMS, explain};
use crate::stream::Stream;
use crate::{lineage, tls, window};

const PROTOCOL: &[u8] = b"swarm/site/1";
/// Below the 30 s after which many NATs forget a UDP flow.
const KEEP_ALIVE: Duration = Duration::from_secs(25);
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// With the rate of admission, this bounds the number of strangers.
const HANDSHAKE: Duration = Duration::from_secs(8);
const STRANGER_WINDOW: u32 = 16 << 10;
/// Unread bytes of one stream on a site, which downloads over long distances.
const SITE_WINDOW: u32 = 1 << 20;
/// Unacknowledged bytes of a link: twice what its transfers can occupy.
const SEND_WINDOW: u64 = 16 << 20;
const SOCKET_BUFFER: usize = 4 << 20;
const REDIAL_MAX: Duration = Duration::from_secs(300);

/// The pause before the next attempt of a site that has had no lasting link for the time `offline`.
pub fn redial_pause(offline: Duration) -> Duration {
    (offline / 4).clamp(Duration::from_secs(1), REDIAL_MAX).mul_f64(rand::random_range(0.5..1.0))
}

fn transport(window: u32, streams: u32) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .stream_receive_window(window.into())
        .send_window(SEND_WINDOW)
        .max_concurrent_bidi_streams(streams.into())
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .max_idle_timeout(IdleTimeout::try_from(SILENCE_MAX).ok())
        .datagram_receive_buffer_size(None)
        // On a narrow path, the repeated search would cost more bytes than the keep-alives.
        .mtu_discovery_config(None);
    config
}

fn bind(
    address: SocketAddr,
    config: EndpointConfig,
    server: Option<quinn::ServerConfig>,
) -> io::Result<(Endpoint, Arc<Switch>)> {
    let socket = UdpSocket::bind(address)?;
    // The kernel cuts the size down to its limit.
    rustix::net::sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER).ok();
    let (switch, socket) = Switch::around(TokioRuntime.wrap_udp_socket(socket)?, &rand::random());
    Ok((
        Endpoint::new_with_abstract_socket(config, server, socket, Arc::new(TokioRuntime))?,
        switch,
    ))
}

/// The port of a hub's manager. Dropping it closes all of its links.
#[derive(Debug)]
pub struct Listener {
    endpoint: Endpoint,
    switch: Arc<Switch>,
    admission: Admission,
    started: Instant,
    lineage: Arc<[u8]>,
}

impl Listener {
    /// Listens on `address`. `manager` identifies this manager, which after a restart resets its earlier links.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub fn bind(
        address: SocketAddr,
        key: &ClusterKey,
        lineage: &[u8],
        manager: &[u8],
    ) -> io::Result<Self> {
        let crypto =
            QuicServerConfig::try_from(tls::server(key, PROTOCOL)).map_err(io::Error::other)?;
        let mut limits = transport(window::STREAM_BYTES, 1);
        limits.receive_window(STRANGER_WINDOW.into());
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        server
            .transport_config(Arc::new(limits))
            .max_incoming(1024)
            .incoming_buffer_size(STRANGER_WINDOW.into())
            .incoming_buffer_size_total(SOCKET_BUFFER as u64);
        let resets = hmac::Key::new(hmac::HMAC_SHA256, &key.derive("reset", manager));
        let mut config = EndpointConfig::new(Arc::new(resets));
        // quinn's default has only 24 random bits. Among thousands of links, a new caller would get an id in use.
        config.cid_generator(|| Box::new(RandomConnectionIdGenerator::new(8)));
        let (endpoint, switch) = bind(address, config, Some(server))?;
        Ok(Self {
            endpoint,
            switch,
            admission: Admission::default(),
            started: Instant::now(),
            lineage: lineage.into(),
        })
    }

    /// Also accepts the sites that come through the node's TCP port.
    pub fn attach(&self, port: &TcpPort) {
        port.attach(Service::Sites, &self.switch);
    }

    /// The bound address.
    ///
    /// # Errors
    /// When the socket has failed.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.endpoint.local_addr()
    }

    /// The next caller within the rate of admission; `None` if the socket has failed. Cancel safe.
    pub async fn accept(&mut self) -> Option<Arrival> {
        loop {
            let first = self.endpoint.accept().await?;
            let second = self.started.elapsed().as_secs();
            match self.admission.judge(
                second,
                self.switch.origin(first.remote_address()).ip(),
                first.remote_address_validated(),
            ) {
                Verdict::Accept => {
                    if let Ok(connecting) = first.accept() {
                        return Some(Arrival(
                            connecting,
                            self.lineage.clone(),
                            self.switch.clone(),
                        ));
                    }
                }
                Verdict::Prove => drop(first.retry()),
                Verdict::Refuse => first.refuse(),
            }
            tokio::task::yield_now().await;
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.endpoint.close(VarInt::from_u32(0), &[]);
    }
}

/// A caller whose handshake has begun.
#[derive(Debug)]
pub struct Arrival(quinn::Connecting, Arc<[u8]>, Arc<Switch>);

impl Arrival {
    /// The link, the key that the caller has proven, its greeting, and the stream of the greeting.
    ///
    /// # Errors
    /// When the caller does not greet in time.
    pub async fn greeting(self) -> io::Result<(Link, PublicKey, Greeting, Stream)> {
        let greet = async {
            let connection = self.0.await?;
            let (writer, reader) = connection.accept_bi().await?;
            let mut stream = Stream::of_halves(Box::new(reader), Box::new(writer));
            let (link, mut greeting) =
                (Link::new(connection, self.2), stream.receive::<Greeting>(BYTES_MAX).await?);
            if greeting == Greeting::Lineage {
                stream.send_bytes(&self.1).await?;
                greeting = stream.receive(BYTES_MAX).await?;
            }
            let key = link.key().ok_or(io::ErrorKind::PermissionDenied)?;
            Ok((link, key, greeting, stream))
        };
        timeout(HANDSHAKE, greet).await?
    }
}

/// The socket of a site. It accepts no connections, and stays open while one of its links does.
#[derive(Debug, Clone)]
pub struct Dialer(Endpoint, Arc<Switch>);

impl Dialer {
    /// Opens a socket at `address`.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        bind(address, EndpointConfig::default(), None)
            .map(|(endpoint, switch)| Self(endpoint, switch))
    }

    /// Opens a tunnel to the TCP port `host`, and returns the address for [`Self::dial`].
    ///
    /// # Errors
    /// When the proxy or the host refuses, or does not answer.
    pub async fn tunnel(&self, internet: Arc<dyn Internet>, host: Host) -> io::Result<SocketAddr> {
        Ok(Tunnel::open(&self.1, internet, host, Service::Sites).await?.start())
    }

    /// Connects to the hub with the key `hub`, or a successor of it. The returned stream is for the greeting.
    ///
    /// # Errors
    /// `ConnectionRefused` if the hub is busy; another kind if that hub does not answer at `address`.
    pub async fn dial(
        &self,
        address: SocketAddr,
        own: &ClusterKey,
        hub: PublicKey,
    ) -> io::Result<(Link, Stream)> {
        let crypto = QuicClientConfig::try_from(tls::client(own, None, PROTOCOL))
            .map_err(io::Error::other)?;
        let mut limits = transport(SITE_WINDOW, SPARE_STREAMS);
        limits.keep_alive_interval(Some(KEEP_ALIVE));
        let mut config = quinn::ClientConfig::new(Arc::new(crypto));
        config.transport_config(Arc::new(limits));
        let connecting = self
            .0
            .connect_with(config, address, &address.ip().to_string())
            .map_err(io::Error::other)?;
        let connect = async {
            let connection = connecting.await.map_err(explain)?;
            let (writer, reader) = connection.open_bi().await.map_err(explain)?;
            let (link, mut stream) = (
                Link::new(connection, self.1.clone()),
                Stream::of_halves(Box::new(reader), Box::new(writer)),
            );
            if link.key() != Some(hub) {
                stream.send(&Greeting::Lineage).await?;
                let newest = lineage::follow(&stream.receive_bytes(lineage::BYTES_MAX).await?, hub);
                if link.key() != Some(newest) {
                    return Err(io::Error::other("another cluster answers there"));
                }
            }
            Ok((link, stream))
        };
        timeout(HANDSHAKE, connect)
            .await
            .unwrap_or_else(|_| Err(explain(quinn::ConnectionError::TimedOut)))
    }
}
