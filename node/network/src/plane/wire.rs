//! Where a forwarder writes its packets and frames: the devices of the containers' network, the UDP socket, and
//! the connection to the daemon. This module decides nothing, so a simulation can replace it.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use quinn_udp::{Transmit, UdpSocketState};
use rustix::net::sockopt::set_socket_send_buffer_size_force;
use swarm_model::id::NodeId;

use super::entry;
use super::network::Devices;
use super::peers::Destination;
use super::relay::Relay;
use crate::kernel::{TUN_HEADER, allow_fragments, forbid_fragments};

/// Size of the socket's buffers in bytes, which is enough for bursts.
const SOCKET_BUFFER: usize = 8 << 20;

/// The outputs of a forwarder. `each` is the length of all frames but the last one.
pub(super) trait Wire {
    /// Maximum number of frames in one call.
    fn frames_max(&self) -> usize;

    /// Sends frames directly.
    fn send_frames(&self, to: SocketAddr, each: usize, frames: &[u8]);

    /// Sends one frame directly, and never waits. A probe is never fragmented: the error is `EMSGSIZE` if the
    /// probe is too large for this host's link.
    fn send_message(&self, to: SocketAddr, frame: &[u8], is_probe: bool) -> io::Result<()>;

    /// Sends frames through the mesh.
    fn relay(&self, to: NodeId, each: usize, frames: &[u8]);

    /// Gives a packet to the containers' network.
    fn give(&self, place: Destination, header: &[u8; TUN_HEADER], packet: &[u8]);
}

/// The devices and sockets of a real data plane.
#[derive(Debug)]
pub(super) struct Sockets {
    pub(super) devices: Devices,
    pub(super) socket: UdpSocket,
    pub(super) state: UdpSocketState,
    pub(super) relay: Relay,
    is_ipv6: bool,
}

impl Sockets {
    /// Opens the UDP port for frames. The port is in the host's network namespace, whereas `devices` are in the
    /// namespace of the containers' network.
    pub(super) fn open(devices: Devices, listen: SocketAddr) -> io::Result<Self> {
        // If the port is taken, any other port will do: the other nodes learn the port from the frames that they
        // receive.
        let any = SocketAddr::new(listen.ip(), 0);
        let socket = UdpSocket::bind(listen).or_else(|_taken| UdpSocket::bind(any))?;
        let state = UdpSocketState::new((&socket).into())?;
        // Frames to a dead neighbour stay in the send buffer until ARP gives up. If the buffer were limited to
        // `wmem_max`, such frames could fill it and block the frames to all other nodes.
        if set_socket_send_buffer_size_force(&socket, SOCKET_BUFFER).is_err() {
            state.set_send_buffer_size((&socket).into(), SOCKET_BUFFER).ok();
        }
        // A smaller buffer works, too.
        state.set_recv_buffer_size((&socket).into(), SOCKET_BUFFER).ok();
        allow_fragments(&socket)?;
        let is_ipv6 = socket.local_addr()?.is_ipv6();
        Ok(Self { devices, socket, state, relay: Relay::default(), is_ipv6 })
    }

    /// Converts an address to the form that the socket accepts.
    fn reachable(&self, place: SocketAddr) -> SocketAddr {
        match place.ip() {
            IpAddr::V4(ip) if self.is_ipv6 => (ip.to_ipv6_mapped(), place.port()).into(),
            _ => place,
        }
    }
}

impl Wire for Sockets {
    fn frames_max(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn send_frames(&self, to: SocketAddr, each: usize, frames: &[u8]) {
        let destination = self.reachable(to);
        let send = |contents: &[u8], segment_size| {
            let transmit =
                Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
            // A full buffer drops the frames: this thread may also be the one that receives.
            self.state.try_send((&self.socket).into(), &transmit)
        };
        if send(frames, Some(each).filter(|each| *each < frames.len())).is_err() {
            // The frames exceed the MTU of the link. Send them one by one, so that the kernel can fragment them.
            // The containers retransmit any lost data.
            frames.chunks(each).for_each(|frame| drop(send(frame, None)));
        }
    }

    fn send_message(&self, to: SocketAddr, frame: &[u8], is_probe: bool) -> io::Result<()> {
        let send = || self.socket.send_to(frame, self.reachable(to)).map(drop);
        if !is_probe {
            return send();
        }
        // Other threads may send frames on the socket while "don't fragment" is set. The flag has no effect on
        // frames that fit the MTU.
        forbid_fragments(&self.socket).ok();
        let sent = send();
        allow_fragments(&self.socket).ok();
        sent
    }

    fn relay(&self, to: NodeId, each: usize, frames: &[u8]) {
        self.relay.send(to, each, frames);
    }

    fn give(&self, place: Destination, header: &[u8; TUN_HEADER], packet: &[u8]) {
        let Devices { overlay, ingress } = &self.devices;
        let given = match place {
            Destination::Containers => overlay.write(header, packet),
            Destination::Entered(number) => {
                ingress.write((entry::ethernet(number), entry::OWN), header, packet)
            }
        };
        // The kernel refuses packets while the device is being set up. The sender tries again.
        given.unwrap_or_default();
    }
}
