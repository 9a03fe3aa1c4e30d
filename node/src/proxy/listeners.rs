//! A set of listening sockets of the proxy, each with its route.
//!
//! Closing a socket or changing its route does not affect open connections.

use std::collections::BTreeMap;
use std::io;
use std::net::{self, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use super::dial;
use super::relay::Connection;
use super::route::Route;
use crate::core::Core;

/// Pause after a failed `accept`, for example while the daemon has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The warning about too many connections is repeated only after this many permits were free again.
const RELIEF: usize = 16;
/// Number of connections that the kernel queues for a socket.
const BACKLOG: i32 = 1024;

/// Listening sockets. They close when the value is dropped.
#[derive(Debug)]
pub(super) struct Listeners {
    limit: Arc<Semaphore>,
    open: BTreeMap<SocketAddrV4, watch::Sender<Route>>,
    failed: BTreeMap<SocketAddrV4, io::ErrorKind>,
}

impl Listeners {
    /// An empty set. Each of its connections needs a permit of `limit`.
    pub(super) fn new(limit: &Arc<Semaphore>) -> Self {
        Self { limit: limit.clone(), open: BTreeMap::new(), failed: BTreeMap::new() }
    }

    /// Listens at exactly the addresses in `wanted`, as far as `bind` succeeds.
    pub(super) fn set(
        &mut self,
        core: &Arc<Core>,
        wanted: BTreeMap<SocketAddrV4, Route>,
        bind: impl Fn(SocketAddrV4) -> io::Result<net::TcpListener>,
    ) {
        self.open.retain(|at, _route| wanted.contains_key(at));
        let failed_before = std::mem::take(&mut self.failed);
        for (at, route) in wanted {
            if let Some(current) = self.open.get(&at) {
                // Only the end of the channel has to wake the listener.
                current.send_if_modified(|current| {
                    *current = route;
                    false
                });
                continue;
            }
            match bind(at).and_then(register) {
                Ok(listener) => {
                    let (sender, route) = watch::channel(route);
                    let accepting = accept(core.clone(), listener, route, self.limit.clone());
                    core.tasks.spawn("proxy listener", accepting);
                    self.open.insert(at, sender);
                }
                Err(error) => {
                    if failed_before.get(&at) != Some(&error.kind()) {
                        tracing::warn!(%at, %error, "the proxy cannot listen at an address");
                    }
                    self.failed.insert(at, error.kind());
                }
            }
        }
    }

    /// The addresses that the last [`Self::set`] could not open.
    pub(super) fn failed(&self) -> &BTreeMap<SocketAddrV4, io::ErrorKind> {
        &self.failed
    }
}

fn register(listener: net::TcpListener) -> io::Result<TcpListener> {
    rustix::net::listen(&listener, BACKLOG)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Accepts connections until the sender of `route` is dropped.
async fn accept(
    core: Arc<Core>,
    listener: TcpListener,
    mut route: watch::Receiver<Route>,
    limit: Arc<Semaphore>,
) {
    let (stop, mut was_full) = (core.tasks.token(), false);
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            Err(_closed) = route.changed() => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((socket, from)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let client = Connection::new(socket);
        let Ok(permit) = limit.clone().try_acquire_owned() else {
            if !std::mem::replace(&mut was_full, true) {
                tracing::warn!(at = ?listener.local_addr().ok(), "the proxy has too many connections");
            }
            continue;
        };
        was_full &= limit.available_permits() < RELIEF;
        let targets = route.borrow().order(core.id, from.ip(), core.draw());
        let (shared, stop) = (core.clone(), stop.clone());
        core.tasks.spawn("proxy connection", async move {
            stop.run_until_cancelled(dial::forward(&shared, client, targets)).await;
            drop(permit);
        });
    }
}
