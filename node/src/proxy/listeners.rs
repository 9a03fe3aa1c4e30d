//! A set of listening sockets of the proxy, each with its route: the tasks that receive the socket's connections.
//!
//! Closing a socket or changing its route does not affect open connections.

use std::collections::BTreeMap;
use std::io;
use std::net::{self, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::dial;
use super::relay::Connection;
use super::route::Route;
use crate::proxy::part::Proxying;

/// Pause after a failed `accept`, for example while the daemon has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The warning about too many connections is not repeated until the proxy has had room for this many connections
/// again.
const RELIEF: usize = 16;
/// Number of connections that the kernel queues for a socket.
const BACKLOG: i32 = 1024;

/// Listening sockets. The sockets close when this value is dropped.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    open: BTreeMap<SocketAddrV4, watch::Sender<Route>>,
    failed: BTreeMap<SocketAddrV4, io::ErrorKind>,
}

impl Listeners {
    /// Listens at each address in `wanted` that can be bound, and closes all other sockets.
    pub(super) fn set(
        &mut self,
        proxying: &Arc<Proxying>,
        wanted: BTreeMap<SocketAddrV4, Route>,
        bind: impl Fn(SocketAddrV4) -> io::Result<net::TcpListener>,
    ) {
        self.open.retain(|at, _route| wanted.contains_key(at));
        let failed_before = std::mem::take(&mut self.failed);
        for (at, route) in wanted {
            if self.open.contains_key(&at) {
                self.reroute(at, route);
                continue;
            }
            let permit = proxying.proxy.listeners.clone().try_acquire_owned();
            let full =
                |_none| io::Error::other("too many sockets for the daemon's limit of open files");
            match permit.map_err(full).and_then(|permit| Ok((register(bind(at)?)?, permit))) {
                Ok((listener, permit)) => {
                    let (sender, route) = watch::channel(route);
                    let accepting = accept(proxying.clone(), listener, route, permit);
                    proxying.tasks.spawn("proxy listener", accepting);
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

    /// Replaces the route of a socket, if it is open.
    pub(super) fn reroute(&self, at: SocketAddrV4, route: Route) {
        if let Some(current) = self.open.get(&at) {
            // The listener only has to wake when the channel closes.
            current.send_if_modified(|current| {
                *current = route;
                false
            });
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
    proxying: Arc<Proxying>,
    listener: TcpListener,
    mut route: watch::Receiver<Route>,
    _permit: OwnedSemaphorePermit,
) {
    let (stop, mut was_full) = (proxying.tasks.token(), false);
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
        let is_outside = route.borrow().is_outside(from.ip());
        let limit = proxying.proxy.entering.of(is_outside);
        let Ok(permit) = limit.clone().try_acquire_owned() else {
            if !std::mem::replace(&mut was_full, true) {
                tracing::warn!(at = ?listener.local_addr().ok(), "the proxy has too many connections");
            }
            continue;
        };
        was_full &= limit.available_permits() < RELIEF;
        let targets = route.borrow().order(proxying.id, from.ip(), proxying.draw());
        let (shared, stop) = (proxying.clone(), stop.clone());
        proxying.tasks.spawn("proxy connection", async move {
            stop.run_until_cancelled(dial::forward(&shared, client, targets, is_outside)).await;
            drop(permit);
        });
    }
}
