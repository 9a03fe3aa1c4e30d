//! The end of a tunnel that connects, and the rule for when TCP is tried.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::StreamExt as _;
use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use quinn::{Runtime as _, Side, TokioRuntime};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep_until, timeout};

use super::Service;
use super::carry::{ID_HEADER, carry, header, read_head};
use super::switch::{Pipe, Switch, Way};
use crate::port::{Connector, Duplex};
use crate::websocket;

/// TCP is tried if UDP has no answer after this time.
pub const HEAD_START: Duration = Duration::from_secs(1);
/// Time limit for opening a tunnel, which takes up to six round trips.
const OPENING: Duration = Duration::from_secs(7);
/// The shortest time between two connections of one tunnel.
const RECONNECT: Duration = Duration::from_millis(500);
/// How long a broken tunnel of the mesh keeps connecting. A restarted leader waits only seconds for its members.
const MESH_PATIENCE: Duration = Duration::from_secs(120);
/// The same for sites, which must not all return to their hub at once.
const SITE_PATIENCE: Duration = Duration::from_secs(2);
/// The port that most firewalls and proxies allow.
const HTTPS: u16 = 443;

/// The machine's name service and its proxy.
pub trait Internet: fmt::Debug + Send + Sync + 'static {
    /// The current addresses of `host`.
    fn resolve<'a>(&'a self, host: &'a Host) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// A TCP connection to `host`. If a proxy applies, the proxy resolves the name.
    fn connect<'a>(&'a self, host: &'a Host) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>>;
}

/// A port of another machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Host {
    /// A DNS name, or an IP address without brackets.
    pub name: String,
    /// The port.
    pub port: u16,
}

impl Host {
    /// Whether the name is safe in an HTTP request and in a log.
    pub(crate) fn is_valid(&self) -> bool {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        self.name.parse::<IpAddr>().is_ok()
            || (1..=253).contains(&self.name.len()) && self.name.chars().all(is_plain)
    }

    pub(crate) fn at(&self, port: u16) -> Self {
        Self { name: self.name.clone(), port }
    }
}

impl From<SocketAddr> for Host {
    fn from(addr: SocketAddr) -> Self {
        Self { name: addr.ip().to_canonical().to_string(), port: addr.port() }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, port } = self;
        if name.contains(':') { write!(f, "[{name}]:{port}") } else { write!(f, "{name}:{port}") }
    }
}

/// Whether a peer may direct a tunnel to `ip`. No router lies before a loopback or link-local address, and the
/// programs there trust their callers.
pub fn is_distant(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(it) => !(it.is_loopback() || it.is_unspecified() || it.is_link_local()),
        IpAddr::V6(it) => !(it.is_loopback() || it.is_unspecified() || it.is_unicast_link_local()),
    }
}

/// Runs `udp`. If that fails or takes longer than [`HEAD_START`], also runs `tcp` for each of `hosts`, at port 443
/// and at the host's own port. Returns the first success.
///
/// # Errors
/// The reasons of all attempts.
pub async fn fall_back<'a, T>(
    mut udp: BoxFuture<'a, Result<T, String>>,
    hosts: &[Host],
    tcp: &(dyn Fn(Host) -> BoxFuture<'a, Result<T, String>> + Sync),
) -> Result<T, String> {
    match timeout(HEAD_START, &mut udp).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(reason)) => udp = Box::pin(async { Err(reason) }),
        Err(_elapsed) => {}
    }
    let mut attempts = FuturesUnordered::new();
    for host in hosts {
        // No firewall blocks loopback, and port 443 there belongs to some other program.
        let is_local =
            host.name == "localhost" || host.name.parse().is_ok_and(|it: IpAddr| it.is_loopback());
        let usual = (!is_local && host.port != HTTPS).then_some(HTTPS);
        for port in usual.into_iter().chain([host.port]) {
            let (host, attempt) = (host.at(port), tcp(host.at(port)));
            attempts.push(async move { attempt.await.map_err(|why| (host, why)) });
        }
    }
    let tcp = std::pin::pin!(async {
        let mut failures = Vec::new();
        while let Some(result) = attempts.next().await {
            match result {
                Ok(done) => return Ok(done),
                Err(failure) => failures.push(failure),
            }
        }
        failures.sort();
        failures.dedup_by(|a, b| a.1 == b.1);
        Err(String::from_iter(failures.iter().map(|it| format!("; TCP {}: {}", it.0, it.1))))
    });
    let (other, failure) = match select(udp, tcp).await {
        Either::Left((Ok(done), _)) | Either::Right((Ok(done), _)) => return Ok(done),
        Either::Left((Err(udp), tcp)) => (Either::Left(tcp), (udp, String::new())),
        Either::Right((Err(tcp), udp)) => (Either::Right(udp), (String::new(), tcp)),
    };
    other.await.map_err(|reason| failure.0 + &reason + &failure.1)
}

/// An open tunnel. It carries packets once it runs.
#[derive(Debug)]
pub struct Tunnel {
    pipe: Pipe,
    stream: Box<dyn Duplex>,
    target: Target,
}

#[derive(Debug)]
struct Target {
    internet: Arc<dyn Internet>,
    host: Host,
    service: Service,
    id: u128,
}

impl Tunnel {
    /// Connects the endpoint of `switch` to the `service` behind the TCP port `host`.
    ///
    /// # Errors
    /// When the proxy or the host refuses, or does not answer.
    pub async fn open(
        switch: &Arc<Switch>,
        internet: Arc<dyn Internet>,
        host: Host,
        service: Service,
    ) -> io::Result<Self> {
        let id = switch.derive(&format!("id for {host}"));
        let target = Target { internet, host, service, id };
        let stream = target.connect().await?;
        let pipe = switch.pipe(Way::Tcp, &format!("to {}", target.host), None);
        Ok(Self { pipe, stream, target })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.pipe.address()
    }

    /// Runs the tunnel beside quinn's own tasks: like those, it ends with the endpoint. Returns the address that
    /// the endpoint dials.
    pub fn start(self) -> SocketAddr {
        let address = self.address();
        TokioRuntime.spawn(Box::pin(self.run()));
        address
    }

    /// Carries packets while the tunnel is in use. QUIC's connections survive the loss of a TCP connection.
    pub(crate) async fn run(self) {
        let Self { pipe, mut stream, target } = self;
        let patience = if target.service == Service::Mesh { MESH_PATIENCE } else { SITE_PATIENCE };
        let mut began = Instant::now();
        while carry(stream, &pipe, Side::Client).await {
            let again = async {
                let lost = Instant::now();
                loop {
                    sleep_until(began + (lost.elapsed() / 8).clamp(RECONNECT, RECONNECT * 6)).await;
                    began = Instant::now();
                    let connected = target.connect().await;
                    if connected.is_ok() || lost.elapsed() > patience {
                        return connected;
                    }
                }
            };
            let Some(Ok(next)) = pipe.outlet.ended.run_until_cancelled(again).await else { return };
            // QUIC would take the wait of these packets for the round trip.
            pipe.outlet.queue.clear();
            stream = next;
        }
    }
}

impl Target {
    async fn connect(&self) -> io::Result<Box<dyn Duplex>> {
        let late = |_elapsed| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer"));
        timeout(OPENING, Box::pin(self.upgrade())).await.unwrap_or_else(late)
    }

    async fn upgrade(&self) -> io::Result<Box<dyn Duplex>> {
        let Self { internet, host, service, id } = self;
        if !host.is_valid() {
            return Err(io::Error::other("this is not a host name"));
        }
        let mut stream = Connector::outer(&host.name, internet.connect(host).await?).await?;
        let key = STANDARD.encode(rand::random::<[u8; 16]>());
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: swarm\r\nConnection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\
             {ID_HEADER}: {id:x}\r\n\r\n",
            service.path()
        );
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let head = read_head(&mut stream).await?;
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).unwrap_or(0_u16);
        let proof = websocket::accept_key(key.as_bytes());
        if status == 101 && header(&head, "Sec-WebSocket-Accept") == Some(&proof) {
            return Ok(stream);
        }
        Err(io::Error::other(match (status, service) {
            (503, Service::Sites) => "that node is not a manager of a hub".to_owned(),
            _ => format!(
                "HTTP status {status}: this is not a port of --listen-tcp, or a proxy forbids WebSockets"
            ),
        }))
    }
}
