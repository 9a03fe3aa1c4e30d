//! The UDP socket, and the endpoint's secrets that must survive a restart.
//!
//! Connection ids and reset tokens are derived from the node's key. A restarted node therefore recognizes packets
//! of connections from before the restart, and resets those connections at once instead of leaving them to time
//! out.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quinn::{AsyncUdpSocket, Endpoint, EndpointConfig, Runtime, TokioRuntime};
use quinn_proto::HashedConnectionIdGenerator;
use ring::hmac;
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_recv_buffer_size_force};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::bare::Channels;
use super::beacon::{Beacon, BeaconSocket};
use super::timers::QuietRuntime;
use crate::Error;
use crate::ca::NodeKey;
use crate::tunnel::Switch;

/// Holds a packet of each member of a large cluster. The kernel's default holds about a hundred.
const RECEIVE_BUFFER: usize = 1 << 20;
/// Interval between checks of whether the port is free.
const LOOK: Duration = Duration::from_millis(1);

/// A weak reference to the port's socket. The socket is dropped together with its last user.
pub(crate) type Port = Weak<dyn AsyncUdpSocket>;

/// The beacons that arrive at the port. A beacon is a broadcast in which a node announces its address.
pub(crate) type Beacons = mpsc::Receiver<(IpAddr, Beacon)>;

/// An open port.
pub(crate) struct Bound {
    pub(crate) endpoint: Endpoint,
    pub(crate) port: Port,
    /// The port as the endpoint uses it, which counts the traffic.
    pub(crate) socket: Port,
    pub(crate) beacons: Beacons,
    pub(crate) channels: Channels,
    pub(crate) switch: Arc<Switch>,
}

/// Opens the port at `addr`.
///
/// # Errors
/// When the port is not available.
pub(crate) fn bind(
    addr: SocketAddr,
    key: &NodeKey,
    accept: quinn::ServerConfig,
) -> Result<Bound, Error> {
    let socket = UdpSocket::bind(addr).map_err(|source| match source.kind() {
        ErrorKind::AddrInUse => Error::PortInUse { addr },
        ErrorKind::AddrNotAvailable => Error::AddressUnavailable { addr },
        _ => Error::Bind { addr, source },
    })?;
    // A smaller buffer works, too.
    set_socket_recv_buffer_size_force(&socket, RECEIVE_BUFFER)
        .or_else(|_not_root| set_socket_recv_buffer_size(&socket, RECEIVE_BUFFER))
        .ok();
    let mut config =
        EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &key.derive("reset"))));
    let [c0, c1, c2, c3, c4, c5, c6, c7, ..] = key.derive("connection ids");
    let ids = u64::from_be_bytes([c0, c1, c2, c3, c4, c5, c6, c7]);
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
    keep_quic_bit(&mut config);
    let failed = |source| Error::Bind { addr, source };
    let runtime = Arc::new(QuietRuntime);
    let socket = runtime.wrap_udp_socket(socket).map_err(failed)?;
    let port = Arc::downgrade(&socket);
    let (switch, socket) = Switch::around(socket, &key.derive("virtual addresses"));
    let (counting, channels) = (Arc::downgrade(&socket), Channels::default());
    let (socket, beacons) = BeaconSocket::new(socket, channels.clone());
    let endpoint =
        Endpoint::new_with_abstract_socket(config, Some(accept), Arc::new(socket), runtime);
    Ok(Bound {
        endpoint: endpoint.map_err(failed)?,
        port,
        socket: counting,
        beacons,
        channels,
        switch,
    })
}

/// Opens a port at `addr` that only dials.
///
/// # Errors
/// When the port is not available.
pub(crate) fn for_dialing(addr: SocketAddr) -> io::Result<(Endpoint, Arc<Switch>)> {
    let mut config = EndpointConfig::default();
    keep_quic_bit(&mut config);
    let socket = TokioRuntime.wrap_udp_socket(UdpSocket::bind(addr)?)?;
    let (switch, socket) = Switch::around(socket, &rand::random());
    Ok((Endpoint::new_with_abstract_socket(config, None, socket, Arc::new(TokioRuntime))?, switch))
}

/// By default, quinn lets peers clear the "QUIC bit" in half of their packets (RFC 9287). Firewalls that only pass
/// QUIC recognize it by that bit, and would drop these packets.
fn keep_quic_bit(config: &mut EndpointConfig) {
    config.grease_quic_bit(false);
}

/// Frees the port of a closed endpoint at once, even if the endpoint's connections still exist. Closed connections
/// usually linger for a few round trips. A connection that exchanged only one packet lingers for the maximum idle
/// time (quinn-proto 0.11.19). The connections are therefore moved to a dummy socket, where they can expire
/// without holding the port.
///
/// # Errors
/// When the system cannot provide the dummy socket.
pub(crate) async fn release(endpoint: &Endpoint, port: &Port) -> io::Result<()> {
    // An endpoint also keeps listening on its previous socket, so the socket must be replaced twice.
    for _ in 0..2 {
        endpoint.rebind(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?)?;
    }
    while port.strong_count() > 0 {
        sleep(LOOK).await;
    }
    Ok(())
}
