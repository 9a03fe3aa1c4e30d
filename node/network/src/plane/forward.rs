//! Forwards packets between the containers of this node and those of other nodes.
//!
//! Packets travel between nodes in frames, which are encrypted UDP datagrams. If the direct path to a node does
//! not answer, the daemon relays the frames through the mesh.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{io, thread};

use swarm_model::id::NodeId;

use super::entry;
use super::path::{Probe, Way};
use super::paths::Paths;
use super::peer::Peer;
use super::peers::{Destination, Peers, Routes};
use super::wire::{Sockets, Wire};
use crate::floating::{Inbox, is_adverts};
use crate::frames::{
    Greeting, Joined, Message, OFFLOAD_LENGTH, OVERHEAD, Opener, Oversized, cut, oversized,
};
use crate::kernel::TUN_HEADER;
use crate::relay::{Frames, Listener};

/// Maximum number of bytes in one send call.
pub(super) const BATCH: usize = 65_000;
/// Maximum size of a packet from a device, including its headers.
pub(super) const PACKET: usize = 64 + 65_536;

/// Where frames have come from.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    /// The UDP socket, from this address.
    Direct(SocketAddr),
    /// The mesh, from this node.
    Mesh(NodeId),
}

/// Moves packets between the containers and the other nodes.
#[derive(Debug)]
pub(super) struct Forwarder<W = Sockets> {
    pub(super) wire: W,
    peers: Arc<Peers>,
    paths: Arc<Paths>,
    lost: AtomicU64,
    /// Takes the advertisements of floating addresses.
    pub(super) adverts: OnceLock<Arc<Inbox>>,
}

impl Forwarder {
    /// The port for frames.
    pub(super) fn port(&self) -> io::Result<u16> {
        Ok(self.wire.socket.local_addr()?.port())
    }

    /// Starts a thread for the replies to outside clients, and one for the frames that the daemon relays.
    pub(super) fn start(self: &Arc<Self>, daemon: Listener) -> io::Result<()> {
        let back = self.clone();
        thread::Builder::new().name("answers-out".to_owned()).spawn(move || back.answer_all())?;
        let relayed = self.clone();
        thread::Builder::new()
            .name("relayed-in".to_owned())
            .spawn(move || relayed.receive_relayed(&daemon))?;
        Ok(())
    }

    /// Sends the reply packets for clients that have connected through other nodes.
    fn answer_all(&self) {
        let (mut buffer, mut frames) = (vec![0; PACKET], Vec::with_capacity(BATCH));
        loop {
            let Ok(packet) = self.wire.devices.ingress.read(&mut buffer) else { continue };
            let routes = self.peers.routes();
            let sent = packet.and_then(|(hop, header, packet)| {
                let number = entry::number_in(hop);
                let place = Destination::Entered(number);
                self.send((routes.entered(number)?, place), header, packet, &mut frames)
            });
            self.count_lost(sent);
        }
    }

    fn receive_relayed(&self, daemon: &Listener) {
        let mut joined = Joined::default();
        self.wire.relay.serve(daemon, |Frames { node, each, bytes }| {
            self.receive(bytes, each, Source::Mesh(node), &mut joined);
        });
    }
}

impl<W: Wire> Forwarder<W> {
    pub(super) fn new(wire: W, peers: Arc<Peers>, paths: Arc<Paths>) -> Self {
        Self { wire, peers, paths, lost: AtomicU64::new(0), adverts: OnceLock::new() }
    }

    /// Number of packets without a known destination.
    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Sends a packet to the node that hosts its destination container. `frames` is a buffer.
    pub(super) fn forward(&self, header: [u8; TUN_HEADER], packet: &[u8], frames: &mut Vec<u8>) {
        let routes = self.peers.routes();
        let send =
            |peer: &Arc<Peer>| self.send((peer, Destination::Containers), header, packet, frames);
        self.count_lost(routes.to(packet).and_then(send));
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
        peer.note_use();
        self.paths.note_packet();
        let Some(sealer) = peer.sealer() else {
            return peer.hold(Some(header), packet).then(|| self.paths.check());
        };
        let (limit, is_certain) = peer.limit();
        let most = limit - OVERHEAD - OFFLOAD_LENGTH;
        let oversized = (packet.len() > most && is_certain).then(|| {
            // The frame counter differs for each packet, so it serves as the fragment id.
            let [.., a, b, c, d] = peer.counter.load(Ordering::Relaxed).to_be_bytes();
            oversized(header, packet, most, u32::from_be_bytes([a, b, c, d]))
        });
        match oversized.flatten() {
            Some(Oversized::Refusal(answer)) => {
                // The packet counts as large traffic, so that the search for a larger path MTU goes on.
                peer.record_sent(0, limit);
                self.wire.give(place, &[0; TUN_HEADER], &answer);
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
        let count = self.wire.frames_max();
        // A partial block costs the cipher as much as several whole ones.
        let most = if packet.len() > 2 * most { most - (most + OFFLOAD_LENGTH) % 16 } else { most };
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
        let (offer, again) = self.peers.offer_due(peer);
        if let Some(offer) = offer {
            self.wire.send_message(peer.place(), &offer, false).ok();
        }
        for (header, packet) in peer.release() {
            let Some(header) = header else {
                self.advertise(peer, &packet);
                continue;
            };
            // No path MTU is certain yet, so no refusal needs a place.
            self.count_lost(self.send(
                (peer, Destination::Containers),
                header,
                &packet,
                &mut Vec::new(),
            ));
        }
        let (probes, next) = peer.check();
        for probe in probes {
            if !self.ask(peer, probe) {
                peer.refuse(probe);
            }
        }
        next.into_iter().chain(again).min()
    }

    /// Sends advertisements of floating addresses. The election copes with lost frames.
    pub(super) fn advertise(&self, peer: &Peer, content: &[u8]) {
        self.keep_key_fresh(peer);
        if let (Some(sealer), mut frame) = (peer.sealer(), Vec::new()) {
            sealer.seal([content, &[]], &mut frame);
            self.wire.send_message(peer.place(), &frame, false).ok();
        } else if peer.hold(None, content) {
            self.paths.check();
        }
    }

    /// Counts traffic that causes no check of the path as a use of the key.
    fn keep_key_fresh(&self, peer: &Peer) {
        peer.note_use();
        if peer.needs_key() && !peer.handshake().is_running() {
            self.paths.note_packet();
        }
    }

    /// Sends a probe. Returns false if the probe is too large for this host's link.
    fn ask(&self, peer: &Peer, probe: Probe) -> bool {
        let sent = self.tell(peer, probe.way, Message::Probe(probe.id), probe.size);
        sent.err().and_then(|error| error.raw_os_error()) != Some(libc::EMSGSIZE)
    }

    /// Sends a message in a datagram of at least `size` bytes.
    fn tell(&self, peer: &Peer, way: Way, message: Message, size: usize) -> io::Result<()> {
        let Some(sealer) = peer.sealer() else { return Ok(()) };
        let is_probe = matches!(message, Message::Probe(_));
        // A lost probe of the unused way does not mean that the node is silent.
        let expects_answer = is_probe && way == peer.way();
        let (message, mut frame) = (message.encode(), Vec::new());
        let padding = vec![0; size.saturating_sub(OVERHEAD + message.len())];
        sealer.seal([&message, &padding], &mut frame);
        if expects_answer {
            peer.record_sent(frame.len(), 0);
        }
        if way == Way::Mesh {
            self.wire.relay(peer.node, frame.len(), &frame);
            return Ok(());
        }
        self.wire.send_message(peer.place(), &frame, is_probe)
    }

    fn transmit(&self, peer: &Peer, frames: &[u8], each: usize) {
        if frames.is_empty() {
            return;
        }
        peer.record_sent(frames.len(), each);
        if peer.way() == Way::Mesh {
            return self.wire.relay(peer.node, each, frames);
        }
        self.wire.send_frames(peer.place(), each, frames);
    }

    /// Handles frames from another node. `each` is the length of all frames but the last one.
    pub(super) fn receive(
        &self,
        frames: &mut [u8],
        each: usize,
        source: Source,
        joined: &mut Joined,
    ) {
        let routes = self.peers.routes();
        // `joined` merges consecutive segments into one packet. `place` is the destination of that packet, and of
        // all its segments.
        let mut place = Destination::Containers;
        for frame in frames.chunks_mut(each.max(1)) {
            let known = Opener::number(frame).and_then(|it| Some((it, routes.from(it)?)));
            let Some((ticket, (peer, opener))) = known else {
                self.receive_unknown(&routes, frame, source);
                continue;
            };
            if matches!(source, Source::Mesh(node) if node != peer.node) {
                continue;
            }
            let bytes = u64::try_from(frame.len()).unwrap_or_default();
            let opened = opener.open(frame);
            if let Some((counter, content)) = opened {
                if matches!(source, Source::Direct(_)) && joined.append((ticket, counter), content)
                {
                    peer.record_received(bytes);
                    continue;
                }
                let way = note_source(peer, source, bytes, || opener.is_newest(counter));
                peer.heard(ticket, bytes);
                if way == Way::Mesh {
                    // Relayed frames are a reason to check the direct path.
                    self.paths.note_packet();
                }
                if is_adverts(content) {
                    if let (Some(inbox), Source::Direct(from)) = (self.adverts.get(), source) {
                        inbox.put(peer.node, from.ip().to_canonical(), content);
                    }
                    continue;
                }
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
                    // The receiver replaces an old key too, since its thief would not.
                    self.keep_key_fresh(peer);
                    if next != place {
                        joined.finish(&mut |header, packet| self.wire.give(place, &header, packet));
                        place = next;
                    }
                    let mut give = |header, packet: &[u8]| self.wire.give(place, &header, packet);
                    joined.add((ticket, counter), content, &mut give);
                }
                None => drop(peer.refused.fetch_add(1, Ordering::Relaxed)),
            }
        }
        joined.finish(&mut |header, packet| self.wire.give(place, &header, packet));
    }

    /// Handles a greeting, or a frame for an earlier process of this node, whose sender needs a new key.
    fn receive_unknown(&self, routes: &Routes, datagram: &[u8], source: Source) {
        let canonical = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
        if let (Some(greeting), Source::Direct(from)) = (Greeting::read(datagram), source) {
            match self.peers.hear(&greeting, canonical(from)) {
                // The address may be forged, so it gets no more bytes than it has sent, and is not remembered.
                Some(Some(answer)) => drop(self.wire.send_message(from, &answer, false)),
                Some(None) => self.paths.check(),
                None => {}
            }
            return;
        }
        let sender = match source {
            Source::Direct(from) => routes.places.get(&canonical(from)),
            Source::Mesh(node) => routes.peers.get(&node),
        };
        if let Some(peer) = sender.filter(|it| !it.has_key() && !it.needs_key()) {
            peer.note_use();
            self.paths.check();
        }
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
                if peer.answered(id, count) && is_other_way {
                    // The way has changed or is about to, so the next probe is due.
                    self.paths.check();
                }
                self.paths.note_answer();
            }
        }
    }
}

/// Records where an authentic frame of `peer` has come from.
fn note_source(peer: &Peer, source: Source, bytes: u64, is_newest: impl Fn() -> bool) -> Way {
    match source {
        Source::Direct(from) => {
            let place = SocketAddr::new(from.ip().to_canonical(), from.port());
            // A node may change its address. Only the newest frame updates the address, because an
            // older frame may have been delayed.
            if peer.place() != place && is_newest() {
                peer.move_to(place);
            }
            Way::Direct
        }
        Source::Mesh(_) => {
            peer.record_relayed(bytes);
            Way::Mesh
        }
    }
}
