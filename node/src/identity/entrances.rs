//! What the tasks of a node share on their way to the APIs: listeners, a limit, and the queue to the server.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use futures::stream::{self, BoxStream, StreamExt as _};
use swarm_access::Caller;
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_network::DNS_SERVER;
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, UnixStream};
use tokio::sync::{mpsc, watch};

/// The address of the APIs for tasks in networks.
pub const INSIDE: SocketAddrV4 = SocketAddrV4::new(DNS_SERVER, 443);
/// The port of the APIs for tasks on the node's network, where port 443 must stay free.
const HOST_PORT: u16 = 26443;
/// Maximum number of connections of a node's tasks.
const CONNECTIONS_MAX: usize = 512;
const QUEUE: usize = 64;

/// A connection for the server of the APIs.
#[derive(Debug)]
pub enum Arrival {
    /// TLS from a task of a node, with the task's address as that node states it.
    Tunnel(DuplexStream, NodeId, Ipv4Addr),
    /// Docker's API for a task of this node.
    Socket(UnixStream, Caller, Share),
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct Share {
    _counted: Arc<()>,
}

#[derive(Debug)]
pub(crate) struct Entrances {
    queue: mpsc::Sender<Arrival>,
    arrivals: Mutex<Option<mpsc::Receiver<Arrival>>>,
    listeners: Mutex<BTreeMap<SocketAddrV4, Weak<TcpListener>>>,
    shares: Mutex<BTreeMap<Option<Namespace>, Weak<()>>>,
    /// The number of the API's CA, once a task has needed it.
    pub(super) authority: OnceLock<watch::Receiver<Option<u64>>>,
}

/// The address of the APIs for tasks on the network of `node`. Several nodes can share a machine.
pub fn on_host(node: NodeId) -> SocketAddrV4 {
    let [a, b, ..] = node.raw().to_le_bytes();
    SocketAddrV4::new(Ipv4Addr::new(127, 11, a, b), HOST_PORT)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for Entrances {
    fn default() -> Self {
        let ((queue, arrivals), (listeners, shares)) = (mpsc::channel(QUEUE), Default::default());
        Self {
            queue,
            arrivals: Mutex::new(Some(arrivals)),
            listeners,
            shares,
            authority: OnceLock::new(),
        }
    }
}

impl Entrances {
    /// The connections to serve. Only the first caller gets any.
    pub(crate) fn arrivals(&self) -> BoxStream<'static, Arrival> {
        let Some(mut arrivals) = lock(&self.arrivals).take() else {
            return stream::empty().boxed();
        };
        stream::poll_fn(move |context| arrivals.poll_recv(context)).boxed()
    }

    /// Returns false if the server has ended.
    pub(super) async fn announce(&self, arrival: Arrival) -> bool {
        self.queue.send(arrival).await.is_ok()
    }

    /// The listener at `address`, which stays open while a task needs it.
    pub(super) fn listener(
        &self,
        node: NodeId,
        address: SocketAddrV4,
    ) -> io::Result<Arc<TcpListener>> {
        let mut all = lock(&self.listeners);
        if let Some(open) = all.get(&address).and_then(Weak::upgrade) {
            return Ok(open);
        }
        let socket = match address == INSIDE {
            true => swarm_network::listen_inside(&node.to_string(), address.port())?,
            false => std::net::TcpListener::bind(address)?,
        };
        socket.set_nonblocking(true)?;
        let listener = Arc::new(TcpListener::from_std(socket)?);
        all.insert(address, Arc::downgrade(&listener));
        Ok(listener)
    }

    /// Counts a connection. A namespace gets at most half of what the others leave free.
    pub(super) fn share(&self, namespace: Option<Namespace>) -> Option<Share> {
        let mut all = lock(&self.shares);
        all.retain(|_, it| it.strong_count() > 0);
        let used: usize = all.values().map(Weak::strong_count).sum();
        let counted = all.get(&namespace).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(namespace, Arc::downgrade(&counted));
        (used + Arc::strong_count(&counted) <= CONNECTIONS_MAX)
            .then_some(Share { _counted: counted })
    }
}
