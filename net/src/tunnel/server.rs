//! The TCP port of `--listen-tcp`. A *stranger* is a tunnel on which nobody has authenticated yet.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use quinn::Side;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::Service;
use super::carry::{ID_HEADER, carry, header, read_head};
use super::switch::{Pipe, Switch, Way};
use crate::port::{self, Duplex};
use crate::task::TaskGroup;
use crate::websocket;

/// Beyond this number, the address with the most strangers loses its oldest one.
const STRANGERS: usize = 128;
const HANDSHAKE: Duration = Duration::from_secs(10);
const STRANGER_LIFETIME: Duration = Duration::from_secs(30);
/// The interval at which a stranger is checked for a voucher, and the pause after a failed `accept`.
const LOOK: Duration = Duration::from_millis(250);

/// The endpoints behind a node's TCP port.
#[derive(Debug, Default)]
pub struct TcpPort {
    address: Option<SocketAddr>,
    services: Mutex<[Weak<Switch>; 2]>,
    /// By address, the oldest first. Cancelling a token closes the connection.
    strangers: Mutex<BTreeMap<IpAddr, Vec<Weak<CancellationToken>>>>,
}

impl TcpPort {
    /// The port of a node that is to listen at `address`, or nowhere.
    pub fn at(address: Option<SocketAddr>) -> Self {
        Self { address, ..Self::default() }
    }

    /// Where the node is to listen.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Leads the tunnels for `service` to the endpoint of `switch`.
    pub fn attach(&self, service: Service, switch: &Arc<Switch>) {
        let mut services = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        services[service as usize] = Arc::downgrade(switch);
    }

    /// Accepts tunnels until the future is dropped. Each tunnel ends with its endpoint.
    ///
    /// # Errors
    /// When no certificate can be made.
    pub async fn serve(self: Arc<Self>, listener: TcpListener, tasks: TaskGroup) -> io::Result<()> {
        let tls = port::outer_acceptor().map_err(io::Error::other)?;
        let stopped = CancellationToken::new();
        let _on_drop = stopped.clone().drop_guard();
        loop {
            let Ok((stream, from)) = listener.accept().await else {
                sleep(LOOK).await;
                continue;
            };
            let evicted = stopped.child_token();
            let stranger = Arc::new(evicted.clone());
            self.make_room(from.ip(), &stranger);
            let serving = Box::pin(self.clone().tunnel(tls.clone(), stream, stranger));
            tasks.spawn("tunnel", async move {
                if let Some(Err(error)) = evicted.run_until_cancelled(serving).await {
                    tracing::debug!(peer = %from, %error, "tunnel refused");
                }
            });
        }
    }

    /// Counts `stranger` until it is dropped.
    fn make_room(&self, from: IpAddr, stranger: &Arc<CancellationToken>) {
        let from = match from.to_canonical() {
            // One machine can use a whole /64.
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64).into(),
            ip @ IpAddr::V4(_) => ip,
        };
        let mut strangers = self.strangers.lock().unwrap_or_else(PoisonError::into_inner);
        strangers.retain(|_, all| {
            all.retain(|it| it.strong_count() > 0);
            !all.is_empty()
        });
        if strangers.values().map(Vec::len).sum::<usize>() >= STRANGERS
            && let Some(most) = strangers.values_mut().max_by_key(|it| it.len())
            && let Some(oldest) = most.remove(0).upgrade()
        {
            oldest.cancel();
        }
        strangers.entry(from).or_default().push(Arc::downgrade(stranger));
    }

    async fn tunnel(
        self: Arc<Self>,
        tls: TlsAcceptor,
        stream: TcpStream,
        stranger: Arc<CancellationToken>,
    ) -> io::Result<()> {
        let (stream, pipe) = timeout(HANDSHAKE, Box::pin(self.upgrade(tls, stream))).await??;
        let vouched = async {
            let first = async {
                while !pipe.is_vouched() {
                    sleep(LOOK).await;
                }
            };
            timeout(STRANGER_LIFETIME, first).await.ok();
            drop(stranger);
            while pipe.is_vouched() {
                sleep(STRANGER_LIFETIME).await;
            }
        };
        tokio::select! {
            () = vouched => {}
            _ = carry(stream, &pipe, Side::Server) => {}
        }
        Ok(())
    }

    async fn upgrade(
        &self,
        tls: TlsAcceptor,
        stream: TcpStream,
    ) -> io::Result<(Box<dyn Duplex>, Pipe)> {
        let from = stream.peer_addr()?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Duplex> = Box::new(stream);
        let mut stream: Box<dyn Duplex> = Box::new(tls.accept(stream).await?);
        let granted = self.grant(&read_head(&mut stream).await?, from);
        let answer = match &granted {
            Ok((proof, _)) => format!(
                "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                 Sec-WebSocket-Accept: {proof}\r\n\r\n"
            ),
            Err(status) => {
                format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            }
        };
        stream.write_all(answer.as_bytes()).await?;
        stream.flush().await?;
        Ok((stream, granted.map_err(io::Error::other)?.1))
    }

    /// The WebSocket's proof and the pipe for a request, or else the HTTP status.
    fn grant(&self, head: &str, from: SocketAddr) -> Result<(String, Pipe), &'static str> {
        let path = head.strip_prefix("GET ").and_then(|it| it.split(' ').next());
        let service =
            [Service::Mesh, Service::Sites].into_iter().find(|it| Some(it.path()) == path);
        let service = service.ok_or("404 Not Found")?;
        let headers = header(head, "Sec-WebSocket-Key").zip(header(head, ID_HEADER));
        let (key, id) = headers.ok_or("400 Bad Request")?;
        let services = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        let switch = services[service as usize].upgrade().filter(|it| !it.closed.is_cancelled());
        let switch = switch.ok_or("503 Service Unavailable")?;
        let pipe = switch.pipe(Way::Tcp, &format!("from {id}"), Some(from));
        Ok((websocket::accept_key(key.as_bytes()), pipe))
    }
}
