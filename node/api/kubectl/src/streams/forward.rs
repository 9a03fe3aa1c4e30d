//! `portforward`: connections to ports of a pod.
//!
//! kubectl opens two SPDY streams for each connection, one for data and one for an error. Other clients name their
//! ports in the request, and get one connection and two WebSocket channels for each port.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, pending};
use futures::{FutureExt as _, StreamExt as _, stream};
use swarm_model::id::TaskId;
use swarm_runtime::chunk::{Chunk, Ended};
use tokio::sync::{mpsc, oneshot};

use super::LOST;
use super::handshake::{self, Protocol};
use super::link::{Outlet, Reader, Transport};
use super::spdy::Event;
use super::spdy_link::SpdyLink;
use crate::call::Call;
use crate::node::Node;
use crate::pods::Located;
use crate::reply::{Error, Reply};
use crate::resource::Target;

const CHANNELS: Protocol = (Transport::WebSocket, "v4.channel.k8s.io");
/// The same channels, for clients like kr8s.
const UNNAMED: Protocol = (Transport::WebSocket, "");
const PROTOCOLS: [Protocol; 4] = [
    (Transport::WebSocket, "SPDY/3.1+portforward.k8s.io"),
    (Transport::Spdy, "portforward.k8s.io"),
    CHANNELS,
    UNNAMED,
];
/// Maximum number of concurrent connections of one client. Further connections are refused.
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of ports in one request. Each port needs two channels, and a channel number is one byte.
const PORTS_MAX: usize = 127;
/// Maximum number of pieces that are queued for one connection. If the queue is full, the client's other
/// connections wait too, because the protocols cannot slow down a single connection.
const PIECES_MAX: usize = 4;
/// Size limit for the id of a connection.
const ID_MAX: usize = 64;
/// The exit code with which the native API ends a forwarding stream if the TCP connection to the pod breaks.
const RESET_BY_POD: u8 = 1;

/// The pod that connections are forwarded to.
#[derive(Debug, Clone)]
struct Pod {
    node: Node,
    task: TaskId,
}

/// The handle of a connection. Dropping it ends the connection.
struct Connection {
    /// The queue of the client's data for the pod; `None` once the client has sent everything.
    input: Option<mpsc::Sender<Bytes>>,
    /// Closed when the connection has ended.
    alive: oneshot::Sender<()>,
}

/// Forwards a client's connections.
///
/// # Errors
/// When the pod is not running, or a port is invalid.
pub(crate) async fn forward(call: &Call, target: &Target) -> Result<Reply, Error> {
    let found = Located::require(&call.node, target).await?;
    let pod = Pod { node: call.node.clone(), task: found.running()? };
    let protocol = handshake::choose(call, &PROTOCOLS)?;
    if ![CHANNELS, UNNAMED].contains(&protocol) {
        return handshake::accept(call, protocol, move |from| over_spdy(from, pod).boxed());
    }
    let ports: Option<Vec<u16>> = call.all("ports").join(",").split(',').map(port).collect();
    let ports = ports.filter(|it| it.len() <= PORTS_MAX).ok_or_else(|| {
        Error::bad(format!("`ports` needs 1 to {PORTS_MAX} numbers from 1 to 65535"))
    })?;
    handshake::accept(call, protocol, move |from| over_channels(from, pod, ports).boxed())
}

fn port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

async fn over_channels(from: &mut Reader, pod: Pod, ports: Vec<u16>) {
    let (mut connections, mut relays) = (BTreeMap::new(), Vec::new());
    for (port, channel) in ports.into_iter().zip((0..=u8::MAX).step_by(2)) {
        let outlets = [channel, channel + 1].map(|it| Outlet::Channel(from.writer.clone(), it));
        for outlet in &outlets {
            outlet.write(&port.to_le_bytes()).await;
        }
        let (connection, relay) = pod.connect(port, outlets);
        connections.insert(channel, connection);
        relays.push(relay);
    }
    let listen = async {
        while let Some((channel, bytes)) = from.next_on_channel().await {
            send(connections.get(&channel), bytes).await;
        }
    };
    tokio::select! {
        () = listen => {}
        _ended = join_all(relays) => {}
    }
}

async fn over_spdy(from: &mut Reader, pod: Pod) {
    let (relays, mut started) = mpsc::channel::<BoxFuture<'static, ()>>(1);
    let started = stream::poll_fn(|context| started.poll_recv(context));
    tokio::select! {
        () = dispatch(SpdyLink::new(from), pod, relays) => {}
        () = started.for_each_concurrent(None, std::convert::identity).boxed() => {}
    }
}

/// Passes each event from the client to the connection that the event belongs to. For each new connection, creates
/// a future that relays the connection's data, and sends this future to `relays`.
async fn dispatch(mut link: SpdyLink<'_>, pod: Pod, relays: mpsc::Sender<BoxFuture<'static, ()>>) {
    // The error streams whose data streams are not open yet, by the id of their connection.
    let mut waiting = BTreeMap::<String, Outlet>::new();
    let mut connections = BTreeMap::<u32, Connection>::new();
    while let Some(event) = link.next().await {
        match event {
            Event::Open(stream, headers) => {
                connections.retain(|_, it| !it.alive.is_closed());
                let has_room = waiting.len() + connections.len() < CONNECTIONS_MAX;
                let header = |name: &str| headers.get(name).map_or("", String::as_str);
                let id = header("requestid");
                match (header("streamtype"), port(header("port")), waiting.remove(id)) {
                    ("error", Some(_), None) if has_room && id.len() <= ID_MAX => {
                        waiting.insert(id.to_owned(), link.accept(stream).await);
                    }
                    ("data", Some(port), Some(errors)) => {
                        let (it, relay) = pod.connect(port, [link.accept(stream).await, errors]);
                        connections.insert(stream, it);
                        relays.send(relay).await.ok();
                    }
                    _ => link.refuse(stream).await,
                }
            }
            Event::Data(stream, bytes) => send(connections.get(&stream), bytes).await,
            Event::End(stream) => {
                connections.entry(stream).and_modify(|it| it.input = None);
            }
            Event::Reset(stream) => drop(connections.remove(&stream)),
            Event::Ping(_) => {}
        }
    }
}

/// Waits until a connection takes the bytes. Bytes for a connection that has ended are dropped.
async fn send(connection: Option<&Connection>, bytes: Bytes) {
    if let Some(input) = connection.and_then(|it| it.input.as_ref()) {
        input.send(bytes).await.ok();
    }
}

impl Pod {
    /// A new connection, and the future that relays its data.
    fn connect(&self, port: u16, outlets: [Outlet; 2]) -> (Connection, BoxFuture<'static, ()>) {
        let ((input, pieces), (alive, dropped)) = (mpsc::channel(PIECES_MAX), oneshot::channel());
        let (pod, [data, errors]) = (self.clone(), outlets);
        let relay = async move {
            // The connection counts against the limit until its last frames are queued.
            let mut dropped = dropped;
            let result = tokio::select! {
                result = pod.relay(port, pieces, &data) => result,
                _reset = &mut dropped => Ok(()),
            };
            if let Err(error) = result {
                errors.write(error.message.as_bytes()).await;
            }
            data.close().await;
            errors.close().await;
        };
        (Connection { input: Some(input), alive }, relay.boxed())
    }

    /// Relays data until the pod has sent everything. A connection that the pod resets does not count as an error,
    /// because kubectl closes all its connections when one of them reports an error.
    async fn relay(
        &self,
        port: u16,
        mut pieces: mpsc::Receiver<Bytes>,
        data: &Outlet,
    ) -> Result<(), Error> {
        let (ask, task) = (self.node.0.operations(Error::from), self.task.to_string());
        let (mut to, mut from) = ask.forward_to_task(&task, port).await?.connect()?;
        let upload = async {
            // Send errors are ignored. If the session has ended, `download` reports the end.
            while let Some(bytes) = pieces.recv().await {
                to.send(&Chunk::Input(bytes)).await.ok();
            }
            to.send(&Chunk::InputEnd).await.ok();
            pending().await
        };
        let download = async {
            loop {
                match from.next().await.ok().flatten().ok_or_else(|| Error::internal(LOST))? {
                    Chunk::Output(bytes) => data.write(&bytes).await,
                    Chunk::OutputEnd | Chunk::Ended(Ended { code: 0 | RESET_BY_POD, .. }) => {
                        return Ok(());
                    }
                    Chunk::Ended(ended) => return Err(Error::internal(ended.message)),
                    _ => {}
                }
            }
        };
        tokio::select! {
            result = download => result,
            result = upload => result,
        }
    }
}
