//! Accepts the connections that exist only on sites and hubs: the hub's streams, and a hub's socket for Docker.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt as _;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use swarm_federation::commands;
use swarm_gate::{Gate, api_socket};
use swarm_link::Stream;
use tokio::net::UnixStream;
use tokio::sync::Semaphore;

use super::proxy;
use crate::port::{HEAD_MAX, Served, carry};
use crate::serving::audit::{Origin, Recording};
use crate::serving::connection::{self, ACCEPT_PAUSE};
use crate::serving::dialect::Dialect;
use crate::translator::Native;
use crate::types::SITE_HEADER;

const CONNECTIONS_MAX: usize = 512;

/// Starts both listeners. They have no timer, and wait until the cluster is a site or a hub.
pub(crate) fn start(served: &Served, path: PathBuf) {
    served.native.spawn("requests of the hub", hub(served.clone()).boxed());
    served.native.spawn("socket for sites", socket(served.clone(), path).boxed());
}

/// Removes the file of a socket when it is dropped.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).ok();
    }
}

async fn hub(served: Served) {
    let mut arrivals = commands::arrivals(&served.native.api().federation);
    while let Some((caller, stream)) = arrivals.recv().await {
        let native = served.native.for_caller(caller);
        served.native.spawn("request of the hub", of_hub(served.clone(), native, stream).boxed());
    }
}

async fn of_hub(served: Served, native: Native, stream: Stream) {
    let Ok((outer, inner)) = UnixStream::pair() else { return };
    let answer = |request: Request<Incoming>| {
        let recording = Recording::new(&served.audit, &native, Origin::Port("hub"), &request);
        let dialect = Dialect::of_path(request.uri().path());
        recording.of(served.route(&native, dialect, served.with_state(request)).boxed()).boxed()
    };
    let requests = connection::serve_boxed(inner, &served.closing, Some(HEAD_MAX), &answer);
    // After an upgrade, another task has `inner`.
    tokio::select! {
        () = requests.then(|()| pending()) => {}
        _ended = carry(Box::new(stream), outer) => {}
    }
}

/// Listens at `path` once the cluster is a hub. Docker's client cannot add a prefix on a socket, so a header names
/// the site. On the usual socket, a client that drops the header would act on the hub itself.
async fn socket(served: Served, path: PathBuf) {
    if !served.native.api().federation.becomes_hub().await {
        return;
    }
    let listener = match api_socket::bind(&path) {
        Ok(listener) => listener,
        Err(error) => return tracing::warn!(%error, "cannot serve the socket for sites"),
    };
    let (_file, slots) = (SocketFile(path), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        match listener.accept().await.and_then(|(it, _)| Ok((it.peer_cred()?.uid(), it))) {
            Ok((uid, stream)) => {
                let client =
                    of_socket(served.clone(), served.native.for_caller(Gate::local(uid)), stream);
                served.native.spawn("api connection", client.map(|()| drop(slot)).boxed());
            }
            Err(_transient) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn of_socket(served: Served, native: Native, stream: UnixStream) {
    let answer = |mut request: Request<Incoming>| {
        let site = request.headers().get(SITE_HEADER).and_then(|it| it.to_str().ok());
        let parts = site.zip(request.uri().path_and_query());
        let Some(uri) = parts.and_then(|(site, rest)| format!("/sites/{site}{rest}").parse().ok())
        else {
            let why =
                "this socket needs the header Swarm-Site: use Docker 27.1 or later, or a context";
            return std::future::ready(Dialect::Docker.refusal(StatusCode::BAD_REQUEST, why))
                .boxed();
        };
        *request.uri_mut() = uri;
        let recording = Recording::new(&served.audit, &native, Origin::Socket, &request);
        recording.of(proxy::answer(&served, &native, request).boxed()).boxed()
    };
    connection::serve_boxed(stream, &served.closing, None, &answer).await;
}
