//! Forwards packets between the containers of this node and those of other nodes.
//!
//! Packets travel between nodes in frames, which are encrypted UDP datagrams. If the direct path to a node does
//! not answer, the daemon relays the frames through the mesh.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::sockopt::set_socket_send_buffer_size_force;
use swarm_model::id::NodeId;

use super::entry;
use super::network::Devices;
use super::path::{Probe, Way};
use super::paths::Paths;
use super::peer::Peer;
use super::peers::{Destination, Peers};
use super::relay::Relay;
use crate::frames::{Joined, Message, OFFLOAD_LENGTH, OVERHEAD, Opener, Oversized, cut, oversized};
use crate::kernel::{TUN_HEADER, allow_fragments, forbid_fragments};
use crate::relay::{Frames, Listener};

/// Maximum number of bytes in one send call.
const BATCH: usize = 65_000;
/// Maximum size of a packet from a device, including its headers.
const PACKET: usize = 64 + 65_536;
/// Size of the socket's buffers in bytes, which is enough for bursts.
const SOCKET_BUFFER: usize = 8 << 20;
/// The number of buffers for one receive call.
const BUFFERS: usize = 4;

/// Where frames have come from.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// The UDP socket, from this address.
    Direct(SocketAddr),
    /// The mesh, from this node.
    Mesh(NodeId),
}

/// Moves packets between the TUN and TAP devices and the UDP socket.
#[derive(Debug)]
pub(super) struct Forwarder {
    devices: Devices,
    socket: UdpSocket,
    is_ipv6: bool,
    state: UdpSocketState,
    peers: Arc<Peers>,
    paths: Arc<Paths>,
    relay: Relay,
    lost: AtomicU64,
}

impl Forwarder {
    /// Opens the UDP port for frames. The port is in the host's network namespace, whereas `devices` are in the
    /// namespace of the containers' network.
    pub(super) fn new(
        devices: Devices,
        listen: SocketAddr,
        peers: Arc<Peers>,
        paths: Arc<Paths>,
    ) -> io::Result<Arc<Self>> {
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
        let (is_ipv6, lost) = (socket.local_addr()?.is_ipv6(), AtomicU64::new(0));
        Ok(Arc::new(Self {
            devices,
            socket,
            is_ipv6,
            state,
            peers,
            paths,
            relay: Relay::default(),
            lost,
        }))
    }

    /// The port for frames.
    pub(super) fn port(&self) -> io::Result<u16> {
        Ok(self.socket.local_addr()?.port())
    }

    /// Number of packets without a known destination.
    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Starts a thread for each direction, and one for the frames that the daemon relays.
    pub(super) fn start(self: &Arc<Self>, daemon: Listener) -> io::Result<()> {
        let (out, back, into) = (self.clone(), self.clone(), self.clone());
        thread::Builder::new().name("frames-out".to_owned()).spawn(move || out.send_all())?;
        thread::Builder::new().name("answers-out".to_owned()).spawn(move || back.answer_all())?;
        thread::Builder::new().name("frames-in".to_owned()).spawn(move || into.receive_all())?;
        let relayed = self.clone();
        thread::Builder::new()
            .name("relayed-in".to_owned())
            .spawn(move || relayed.receive_relayed(&daemon))?;
        Ok(())
    }

    /// Sends the packets that are addressed to containers on other nodes.
    fn send_all(&self) {
        let (mut buffer, mut frames) = (vec![0; PACKET], Vec::with_capacity(BATCH));
        loop {
            // Retry after an error: the call was interrupted, or the device is down for a moment.
            let Ok(length) = self.devices.overlay.read(&mut buffer) else { continue };
            let packet = buffer[..length].split_first_chunk::<TUN_HEADER>();
            let routes = self.peers.routes();
            let sent = packet.and_then(|(header, packet)| {
                self.send(
                    (routes.to(packet)?, Destination::Containers),
                    *header,
                    packet,
                    &mut frames,
                )
            });
            self.count_lost(sent);
        }
    }

    /// Sends the reply packets for clients that have connected through other nodes.
    fn answer_all(&self) {
        let (mut buffer, mut frames) = (vec![0; PACKET], Vec::with_capacity(BATCH));
        loop {
            let Ok(packet) = self.devices.ingress.read(&mut buffer) else { continue };
            let routes = self.peers.routes();
            let sent = packet.and_then(|(hop, header, packet)| {
                let number = entry::number_in(hop);
                let place = Destination::Entered(number);
                self.send((routes.entered(number)?, place), header, packet, &mut frames)
            });
            self.count_lost(sent);
        }
    }

    fn count_lost(&self, sent: Option<()>) {
        if sent.is_none() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Sends one packet to `peer` in as many frames as necessary. If the packet is refused as too large, the ICMP
    /// error for its sender is written to the device `place`.
    fn send(
        &self,
        (peer, place): (&Peer, Destination),
        header: [u8; TUN_HEADER],
        packet: &[u8],
        frames: &mut Vec<u8>,
    ) -> Option<()> {
        let sealer = peer.sealer()?;
        self.paths.note_packet();
        let (limit, is_certain) = peer.limit();
        let most = limit - OVERHEAD - OFFLOAD_LENGTH;
        let oversized = (packet.len() > most && is_certain).then(|| {
            // The frame counter differs for each packet, so it serves as the fragment id.
            let [.., a, b, c, d] = peer.counter.load(Ordering::Relaxed).to_be_bytes();
            oversized(header, packet, most, u32::from_be_bytes([a, b, c, d]))
        });
        match oversized.flatten() {
            Some(Oversized::Refusal(answer)) => {
                self.give(place, &[0; TUN_HEADER], &answer);
                return Some(());
            }
            Some(Oversized::Fragments(all)) => {
                for fragment in all {
                    frames.clear();
                    sealer.seal([&[0; OFFLOAD_LENGTH], &fragment], frames);
                    self.transmit(peer, frames, frames.len());
                }
                return Some(());
            }
            None => {}
        }
        // The length of all frames but the last one.
        let mut each = 0;
        frames.clear();
        let count = self.state.max_gso_segments();
        cut(header, packet, most, |content| {
            if each > 0 && (frames.len() + each > BATCH || frames.len() / each >= count) {
                self.transmit(peer, frames, each);
                frames.clear();
            }
            let before = frames.len();
            sealer.seal(content, frames);
            each = each.max(frames.len() - before);
        });
        self.transmit(peer, frames, each);
        Some(())
    }

    /// Checks the path to a node, and sends the probes that are due. Returns the time of the next check.
    pub(super) fn check(&self, peer: &Peer) -> Option<Instant> {
        let (probes, next) = peer.check();
        for probe in probes {
            if !self.ask(peer, probe) {
                peer.refuse(probe);
            }
        }
        next
    }

    /// Sends a probe with "don't fragment". Returns false if the probe is too large for this host's link.
    fn ask(&self, peer: &Peer, probe: Probe) -> bool {
        // Other threads may send frames on the socket while "don't fragment" is set. The flag has no effect on
        // frames that fit the MTU.
        forbid_fragments(&self.socket).ok();
        let sent = self.tell(peer, probe.way, Message::Probe(probe.id), probe.size);
        allow_fragments(&self.socket).ok();
        sent.err().and_then(|error| error.raw_os_error()) != Some(libc::EMSGSIZE)
    }

    /// Sends a message in a datagram of at least `size` bytes.
    fn tell(&self, peer: &Peer, way: Way, message: Message, size: usize) -> io::Result<()> {
        let Some(sealer) = peer.sealer() else { return Ok(()) };
        // A lost probe of the unused way does not mean that the node is silent.
        let expects_answer = matches!(message, Message::Probe(_)) && way == peer.way();
        let (message, mut frame) = (message.encode(), Vec::new());
        let padding = vec![0; size.saturating_sub(OVERHEAD + message.len())];
        sealer.seal([&message, &padding], &mut frame);
        if expects_answer {
            peer.record_sent(frame.len(), 0);
        }
        if way == Way::Mesh {
            self.relay.send(peer.node, frame.len(), &frame);
            return Ok(());
        }
        self.socket.send_to(&frame, self.reachable(peer.place())).map(drop)
    }

    /// Converts an address to the form that the socket accepts.
    fn reachable(&self, place: SocketAddr) -> SocketAddr {
        match place.ip() {
            IpAddr::V4(ip) if self.is_ipv6 => (ip.to_ipv6_mapped(), place.port()).into(),
            _ => place,
        }
    }

    fn transmit(&self, peer: &Peer, frames: &[u8], each: usize) {
        if frames.is_empty() {
            return;
        }
        peer.record_sent(frames.len(), each);
        if peer.way() == Way::Mesh {
            return self.relay.send(peer.node, each, frames);
        }
        let destination = self.reachable(peer.place());
        let send = |contents: &[u8], segment_size| {
            let transmit =
                Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
            match self.state.try_send((&self.socket).into(), &transmit) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll(&mut [PollFd::new(&self.socket, PollFlags::OUT)], None)?;
                    self.state.try_send((&self.socket).into(), &transmit)
                }
                sent => sent,
            }
        };
        if send(frames, Some(each).filter(|each| *each < frames.len())).is_err() {
            // The frames exceed the MTU of the link. Send them one by one, so that the kernel can fragment them.
            // The containers retransmit any lost data.
            frames.chunks(each).for_each(|frame| drop(send(frame, None)));
        }
    }

    fn receive_all(&self) {
        let mut buffers = vec![vec![0; 65_536]; BUFFERS];
        let mut joined = Joined::default();
        loop {
            let mut metas = [RecvMeta::default(); BUFFERS];
            let mut slices: Vec<_> =
                buffers.iter_mut().map(|buffer| IoSliceMut::new(buffer)).collect();
            match self.state.recv((&self.socket).into(), &mut slices, &mut metas) {
                Ok(count) => {
                    for (buffer, meta) in buffers.iter_mut().zip(&metas[..count]) {
                        let source = Source::Direct(meta.addr);
                        self.receive(&mut buffer[..meta.len], meta.stride, source, &mut joined);
                    }
                }
                // Nothing has arrived, so wait for more datagrams. All other errors are ignored, because they only
                // report that an earlier frame was sent to a node that is gone.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], None).ok();
                }
                Err(_) => {}
            }
        }
    }

    fn receive_relayed(&self, daemon: &Listener) {
        let mut joined = Joined::default();
        self.relay.serve(daemon, |Frames { node, each, bytes }| {
            self.receive(bytes, each, Source::Mesh(node), &mut joined);
            // Relayed frames are a reason to check the direct path.
            self.paths.note_packet();
        });
    }

    fn receive(&self, frames: &mut [u8], each: usize, source: Source, joined: &mut Joined) {
        let routes = self.peers.routes();
        // `joined` merges consecutive segments into one packet. `place` is the destination of that packet, and of
        // all its segments.
        let mut place = Destination::Containers;
        for frame in frames.chunks_mut(each.max(1)) {
            let Some(ticket) = Opener::number(frame) else { continue };
            let Some((peer, opener)) = routes.from(ticket) else { continue };
            if matches!(source, Source::Mesh(node) if node != peer.node) {
                continue;
            }
            let bytes = u64::try_from(frame.len()).unwrap_or_default();
            let opened = opener.open(frame);
            if let Some((counter, content)) = opened {
                let way = match source {
                    Source::Direct(from) => {
                        let place = SocketAddr::new(from.ip().to_canonical(), from.port());
                        // A node may change its address. Only the newest frame updates the address, because an
                        // older frame may have been delayed.
                        if peer.place() != place && opener.is_newest(counter) {
                            peer.move_to(place);
                        }
                        Way::Direct
                    }
                    Source::Mesh(_) => {
                        peer.record_relayed(bytes);
                        Way::Mesh
                    }
                };
                peer.heard(ticket, bytes);
                if let Some(message) = Message::decode(content) {
                    self.hear(peer, way, message, opener);
                    continue;
                }
            }
            let placed = opened.and_then(|(counter, content)| {
                Some((counter, content, routes.admit(peer, content.get(OFFLOAD_LENGTH..)?)?))
            });
            match placed {
                Some((counter, content, next)) => {
                    if next != place {
                        joined.finish(&mut |header, packet| self.give(place, &header, packet));
                        place = next;
                    }
                    let mut give = |header, packet: &[u8]| self.give(place, &header, packet);
                    joined.add((ticket, counter), content, &mut give);
                }
                None => drop(peer.refused.fetch_add(1, Ordering::Relaxed)),
            }
        }
        joined.finish(&mut |header, packet| self.give(place, &header, packet));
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

    /// Handles a message that has arrived by `way`. The answer to a probe returns the same way.
    fn hear(&self, peer: &Peer, way: Way, message: Message, opener: &Opener) {
        match message {
            // Ignore a failure to send the answer: a lost answer has the same effect as a lost probe.
            Message::Probe(id) => {
                drop(self.tell(peer, way, Message::Answer(id, opener.count()), 0));
                // Wake the thread that checks the paths, because it also drops old keys. This probe may be the
                // first frame with a new key, which makes the old keys obsolete.
                self.paths.note_packet();
            }
            Message::Answer(id, count) => {
                let is_other_way = way != peer.way();
                peer.answered(id, count);
                if is_other_way {
                    // The way has changed or is about to, so the next probe is due.
                    self.paths.check();
                }
                self.paths.note_answer();
            }
        }
    }
}
