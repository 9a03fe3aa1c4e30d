//! What the tasks of a node share on their way to the APIs: listeners, a limit, and the queue to the server.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddrV4;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use futures::stream::{self, BoxStream, StreamExt as _};
use swarm_gate::identity::arrival::{Arrival, INSIDE, Share};
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

/// Maximum number of connections of a node's tasks.
const CONNECTIONS_MAX: usize = 512;
const QUEUE: usize = 64;

#[derive(Debug)]
pub(crate) struct Entrances {
    queue: mpsc::Sender<Arrival>,
    arrivals: Mutex<Option<mpsc::Receiver<Arrival>>>,
    listeners: Mutex<BTreeMap<SocketAddrV4, Weak<TcpListener>>>,
    shares: Mutex<BTreeMap<Option<Namespace>, Weak<()>>>,
    /// The number of the API's CA, once a task has needed it.
    pub(super) authority: OnceLock<watch::Receiver<Option<u64>>>,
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
    pub(crate) async fn announce(&self, arrival: Arrival) -> bool {
        self.queue.send(arrival).await.is_ok()
    }

    /// The listener at `address`, which stays open while a task needs it.
    pub(crate) fn listener(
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
    pub(crate) fn share(&self, namespace: Option<Namespace>) -> Option<Share> {
        let mut all = lock(&self.shares);
        all.retain(|_, it| it.strong_count() > 0);
        let used: usize = all.values().map(Weak::strong_count).sum();
        let counted = all.get(&namespace).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(namespace, Arc::downgrade(&counted));
        (used + Arc::strong_count(&counted) <= CONNECTIONS_MAX).then_some(Share(counted))
    }
}
