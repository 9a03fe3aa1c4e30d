//! Beacons: a node that does not hear from a leader broadcasts its address on its network segment. This lets nodes
//! find each other even if all their addresses have changed at once. Beacons are sent to the mesh's own port.
//!
//! The content of a beacon is not trusted: the module `beacon_reply` dials the sender, and the sender's
//! certificate proves its identity.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::Target;
use swarm_model::id::{ClusterId, NodeId};
use tokio::sync::mpsc;

use super::bare::Channels;
use super::limits;
use crate::tunnel::switch::Way;

/// The first bytes of each beacon. The two highest bits of the first byte are zero, which is never the case in a
/// QUIC packet (RFC 9443).
const MAGIC: [u8; 8] = *b"\x0fswarm\0\x01";

/// The node that is searching for its cluster, and its listening port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Beacon {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) port: u16,
}

impl Beacon {
    fn encode(self) -> Vec<u8> {
        let (cluster, node) = (self.cluster.raw().to_be_bytes(), self.node.raw().to_be_bytes());
        [&MAGIC[..], &cluster, &node, &self.port.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(&MAGIC)?;
        let (cluster, rest) = rest.split_first_chunk::<16>()?;
        let (node, rest) = rest.split_first_chunk::<16>()?;
        Some(Self {
            cluster: ClusterId::from_raw(u128::from_be_bytes(*cluster)),
            node: NodeId::from_raw(u128::from_be_bytes(*node)),
            port: u16::from_be_bytes(rest.try_into().ok()?),
        })
    }
}

/// Sends `beacon` to each of `targets`, which may be broadcast addresses.
///
/// # Errors
/// The system's error, if no beacon could be sent.
pub(crate) fn send(beacon: Beacon, targets: &[SocketAddr]) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_broadcast(true)?;
    socket.set_nonblocking(true)?;
    let bytes = beacon.encode();
    let sent: Vec<_> = targets.iter().map(|target| socket.send_to(&bytes, target)).collect();
    if sent.iter().any(Result::is_ok) {
        return Ok(());
    }
    sent.into_iter().next().map_or(Ok(()), |first| first.map(drop))
}

/// The mesh's socket: separates beacons and bare packets from QUIC packets.
#[derive(Debug)]
pub(crate) struct BeaconSocket {
    socket: Arc<dyn AsyncUdpSocket>,
    heard: mpsc::Sender<(IpAddr, Beacon)>,
    channels: Channels,
}

impl BeaconSocket {
    pub(crate) fn new(
        socket: Arc<dyn AsyncUdpSocket>,
        channels: Channels,
    ) -> (Self, mpsc::Receiver<(IpAddr, Beacon)>) {
        let (heard, beacons) = mpsc::channel(limits::WAITING_BEACONS);
        (Self { socket, heard, channels }, beacons)
    }
}

impl AsyncUdpSocket for BeaconSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.socket.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.socket.try_send(transmit)
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let received = self.socket.poll_recv(context, buffers, metas);
        if let Poll::Ready(Ok(count)) = received {
            for (buffer, meta) in buffers.iter().zip(metas).take(count) {
                if Way::of(meta.addr) != Way::Udp {
                    continue;
                }
                let datagram = buffer.get(..meta.len).unwrap_or_default();
                // The kernel may have joined several packets. quinn drops the bare ones among its own.
                let packets = datagram.chunks(meta.stride.max(1));
                if packets.filter(|it| !self.channels.receive(it)).count() == 0 {
                    meta.len = 0;
                }
                if let Some(beacon) = Beacon::decode(datagram) {
                    // It is safe to drop the beacon if the queue is full: a node that gets no answer sends
                    // another.
                    let _full = self.heard.try_send((meta.addr.ip(), beacon));
                    meta.len = 0;
                }
            }
        }
        received
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.socket.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.socket.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.socket.may_fragment()
    }
}

/// The fuzz target for beacons, which anybody on the network segment can send.
#[cfg(any(test, feature = "testing"))]
pub(crate) const BEACON: Target = Target::new(
    "net.beacon",
    |bytes| {
        let Some(beacon) = Beacon::decode(bytes) else { return false };
        assert_eq!(beacon.encode(), bytes, "the beacon changed in a round trip");
        true
    },
    || vec![sample().encode()],
);

#[cfg(any(test, feature = "testing"))]
fn sample() -> Beacon {
    Beacon { cluster: ClusterId::from_raw(1), node: NodeId::from_raw(2), port: 2377 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_of_a_beacon() {
        let mut golden = MAGIC.to_vec();
        golden.extend([0; 15]);
        golden.push(1);
        golden.extend([0; 15]);
        golden.extend([2, 0x09, 0x49]);
        assert_eq!(sample().encode(), golden);
        assert_eq!(Beacon::decode(&golden), Some(sample()));
        assert_eq!(Beacon::decode(&golden[1..]), None);
        assert_eq!(Beacon::decode(&[&golden[..], &[0]].concat()), None, "longer than a beacon");
        assert_eq!(golden[0] & 0xc0, 0, "a beacon must not look like a QUIC packet");
    }
}
