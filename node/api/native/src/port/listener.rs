//! Accepts the connections of a port, and carries their bytes between TLS and HTTP.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::pending;
use swarm_gate::SessionPort;
use swarm_net::port::{Accepted, Duplex, tune};
use swarm_runtime::blocking::Blocking;
use tokio::io::{AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::client::Client;
use super::limits::Seat;
use super::settings::{Port, Users};
use super::ssh_tunnel;
use crate::serving::connection::{self, ACCEPT_PAUSE};
use crate::translator::Native;

/// Time limit for a connection that does not log in.
const STRANGER: Duration = Duration::from_secs(15);
/// Time for the last response, since a request may revoke its own credential or close the port.
const GRACE: Duration = Duration::from_millis(500);
/// Maximum size of a request's head in bytes.
pub(crate) const HEAD_MAX: usize = 64 << 10;

/// Serves clients. Dropping the future closes the port and ends its connections.
pub(super) async fn serve(socket: TcpListener, port: Arc<Port>) {
    let _closes = port.closed.clone().drop_guard();
    loop {
        let Ok((stream, peer)) = socket.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Some(seat) = port.limits.admit(peer.ip(), Instant::now()) {
            tune(&stream);
            let (shared, own) = (port.clone(), own_addresses(&port, &stream));
            let served = async move {
                let way = session_port(&shared, &stream, peer).await;
                let peer = (peer.ip().to_canonical().to_string(), way);
                supervise(shared, Box::new(stream), own, peer, seat).await;
            };
            port.served.native.spawn("connection to the port", served);
        }
    }
}

async fn session_port(port: &Port, stream: &TcpStream, peer: SocketAddr) -> SessionPort {
    if !matches!(port.users, Users::Dashboard) {
        return SessionPort::Tls;
    }
    let Ok(own) = stream.local_addr() else { return SessionPort::Loopback };
    Blocking::Threads.run(move || ssh_tunnel::find(peer, own)).await
}

/// Serves one connection, with a certificate for the addresses `own`.
pub(super) async fn supervise(
    port: Arc<Port>,
    stream: Box<dyn Duplex>,
    own: Vec<IpAddr>,
    (peer, session_port): (String, SessionPort),
    seat: Seat,
) {
    let ((user, users), evicted) = (watch::channel(None), seat.evicted.clone());
    let talk = async {
        if !seat.wait.is_zero() {
            sleep(seat.wait).await;
        }
        let tls = port.tls.borrow().clone();
        let Accepted { stream, key } = tls.accept(stream, &own).boxed().await?;
        let client =
            Client { port: port.clone(), address: peer.clone(), session_port, key, seat, user };
        let (outer, inner) = UnixStream::pair()?;
        let answer = |request| client.answer(request).boxed();
        let requests =
            connection::serve_limited(inner, &port.served.closing, Some(HEAD_MAX), answer);
        // After an upgrade, another task has `inner`.
        tokio::select! {
            never = requests.then(|()| pending()) => never,
            carried = carry(stream, outer) => carried,
        }
    };
    tokio::select! {
        talked = talk.boxed() => if let Err(error) = talked {
            tracing::debug!(%error, %peer, "a connection to the port broke");
        },
        () = evicted.cancelled() => {}
        () = lacks_credential(users) => {}
        () = port.closed.cancelled().then(|()| sleep(GRACE)) => {}
    }
}

fn own_addresses(port: &Port, stream: &TcpStream) -> Vec<IpAddr> {
    let backend = port.served.native.backend();
    let advertised = backend
        .view()
        .nodes
        .get(&backend.node_id())
        .and_then(|it| it.status.addr.parse::<SocketAddr>().ok());
    let own = advertised.into_iter().chain(stream.local_addr()).map(|it| it.ip().to_canonical());
    // The near end of a tunnel has the loopback address.
    own.chain([[127, 0, 0, 1].into()]).collect()
}

/// Ends when a stranger's time is up, or the caller of the latest request has lost its credential.
async fn lacks_credential(mut users: watch::Receiver<Option<Native>>) {
    loop {
        let ended = match &*users.borrow_and_update() {
            Some(user) => user.ended().then(|()| sleep(GRACE)).boxed(),
            None => sleep(STRANGER).boxed(),
        };
        tokio::select! {
            () = ended => return,
            Ok(()) = users.changed() => {}
        }
    }
}

/// Copies both ways until the API closes its end. The client may end its input earlier, as in `docker exec -i`.
pub(crate) async fn carry(client: Box<dyn Duplex>, mut api: UnixStream) -> io::Result<()> {
    let ((mut from_client, mut to_client), (mut from_api, mut to_api)) =
        (tokio::io::split(client), api.split());
    let input = async {
        match copy(&mut from_client, &mut to_api).await {
            // The API has answered without reading everything.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                copy(&mut from_client, &mut tokio::io::sink()).await.map(drop)
            }
            Err(error) => Err(error),
            Ok(_bytes) => to_api.shutdown().await.or(Ok(())),
        }
    };
    let output = async {
        // Unread input makes the API's end fail after its last byte.
        copy(&mut from_api, &mut to_client).await.ok();
        to_client.shutdown().await
    };
    let (mut input, mut output) = (pin!(input), pin!(output));
    tokio::select! {
        ended = &mut input => {
            ended?;
            output.await
        }
        // Closing a socket with unread data resets the connection, and the client could lose the response.
        ended = &mut output => timeout(4 * GRACE, input).await.unwrap_or(ended),
    }
}
