//! One of the other nodes: its address, the keys for frames to the node, and the state of the path to the node.
//!
//! A frame is an encrypted datagram between the data planes of two nodes. Each key is derived from a ticket that
//! the receiving node has issued, and each frame carries the number of its ticket.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use swarm_model::id::NodeId;
use swarm_model::units;

use super::handshake::Handshake;
use super::path::{self, Path, Probe, Traffic, Way};
use crate::control::{KEY_LIFETIME, PeerStatus};
use crate::frames::{Sealer, Ticket};
use crate::kernel::TUN_HEADER;
use crate::time::now;
use crate::topology::Identity;

/// A frame counts as large if it is within this many bytes of the path's limit, or if it exceeds [`path::LEAST`].
const NEARLY: usize = 64;

/// The shortest time between two keys for a silent node.
const REKEY_PAUSE: Duration = Duration::from_secs(10);

/// The most packets that wait for the first key.
const HELD_MAX: usize = 16;

/// A packet with its header, or advertisements.
type Held = (Option<[u8; TUN_HEADER]>, Vec<u8>);

/// The keys for frames to a node.
#[derive(Debug, Default)]
struct Sealers {
    current: Option<Arc<Sealer>>,
    /// The next key. It is used once the node has confirmed that it has the same key.
    next: Option<Arc<Sealer>>,
    /// When `current` was set.
    since: Option<Instant>,
    /// Whether a new key is needed even without a packet.
    is_due: bool,
    /// Whether the node has started again since then, so that an older copy of it may hold the key.
    is_outdated: bool,
    held: Vec<Held>,
}

/// Another node.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    place: Mutex<SocketAddr>,
    /// The node's address according to the cluster state.
    expected: Mutex<SocketAddr>,
    sealers: Mutex<Sealers>,
    /// The counter of the next frame to the node. All keys share this counter.
    pub(super) counter: Arc<AtomicU64>,
    /// A frame that arrives with this ticket number confirms the next key. The value is 0 if no key awaits
    /// confirmation.
    confirms: AtomicU32,
    path: Mutex<Path>,
    /// A copy of the size limit in `path`, for the threads that forward packets.
    limit: AtomicUsize,
    is_measured: AtomicBool,
    /// A copy of the way in `path`.
    is_relayed: AtomicBool,
    /// Milliseconds from `born` to the node's last frame; 0 before its first frame.
    heard: AtomicU64,
    born: Instant,
    sent: AtomicU64,
    /// The value of `sent` when the last frame arrived.
    answered: AtomicU64,
    large: AtomicU64,
    received: AtomicU64,
    /// The part of `received` that has come through the mesh.
    relayed: AtomicU64,
    pub(super) refused: AtomicU64,
    is_metered: AtomicBool,
    handshake: Mutex<Handshake>,
    /// Whether a packet went to or came from the node since the last key was installed.
    is_used: AtomicBool,
    /// Whether the daemon was asked for a new key.
    has_asked: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Milliseconds since `start`.
fn millis(start: Instant) -> u64 {
    units::millis(now().saturating_duration_since(start))
}

impl Peer {
    pub(super) fn new(node: NodeId, place: SocketAddr) -> Self {
        let path = Path::new(place.is_ipv4(), now());
        Self {
            node,
            place: Mutex::new(place),
            expected: Mutex::new(place),
            sealers: Mutex::default(),
            counter: Arc::default(),
            confirms: AtomicU32::new(0),
            limit: AtomicUsize::new(path.limit().0),
            is_measured: AtomicBool::new(false),
            is_relayed: AtomicBool::new(false),
            path: Mutex::new(path),
            heard: AtomicU64::new(0),
            born: now(),
            sent: AtomicU64::new(0),
            answered: AtomicU64::new(0),
            large: AtomicU64::new(0),
            received: AtomicU64::new(0),
            relayed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            is_metered: AtomicBool::new(false),
            handshake: Mutex::default(),
            is_used: AtomicBool::new(false),
            has_asked: AtomicBool::new(false),
        }
    }

    /// Whether the path has a metered link.
    pub(super) fn is_metered(&self) -> bool {
        self.is_metered.load(Ordering::Relaxed)
    }

    pub(super) fn set_metered(&self, is_metered: bool) {
        self.is_metered.store(is_metered, Ordering::Relaxed);
    }

    /// Takes the node's key and start number from the cluster state.
    pub(super) fn set_identity(&self, identity: Option<Identity>) {
        let before = std::mem::replace(&mut self.handshake().identity, identity);
        lock(&self.sealers).is_outdated |= before != identity;
    }

    /// Records that a packet goes to or comes from the node.
    pub(super) fn note_use(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Asks for a new key even without a packet, unless the path is metered.
    pub(super) fn request_key(&self) {
        lock(&self.sealers).is_due |= !self.is_metered();
    }

    /// Whether the node has confirmed a key.
    pub(super) fn has_key(&self) -> bool {
        lock(&self.sealers).current.is_some()
    }

    pub(super) fn handshake(&self) -> MutexGuard<'_, Handshake> {
        lock(&self.handshake)
    }

    /// Keeps a packet until there is a key. Returns whether there was room.
    pub(super) fn hold(&self, header: Option<[u8; TUN_HEADER]>, packet: &[u8]) -> bool {
        let is_silent = self.is_silent();
        let held = &mut lock(&self.sealers).held;
        let has_room = !is_silent && held.len() < HELD_MAX;
        held.extend(has_room.then(|| (header, packet.to_vec())));
        has_room
    }

    /// The packets that have waited, once there is a key or no hope of one.
    pub(super) fn release(&self) -> Vec<Held> {
        let is_over = self.has_key() || self.is_silent();
        if is_over { std::mem::take(&mut lock(&self.sealers).held) } else { Vec::new() }
    }

    /// Whether a new key is needed. A silent node may have restarted, and lost its keys.
    pub(super) fn needs_key(&self) -> bool {
        if lock(&self.sealers).is_due {
            return true;
        }
        let lifetime = match (self.is_used.load(Ordering::Relaxed), self.is_silent()) {
            (false, false) => return false,
            (true, true) => REKEY_PAUSE,
            (true, false) | (false, true) => KEY_LIFETIME,
        };
        let sealers = lock(&self.sealers);
        sealers.is_outdated || sealers.since.is_none_or(|since| now() >= since + lifetime)
    }

    /// Whether the daemon has to be asked for a new key now.
    pub(super) fn begins_to_want_key(&self) -> bool {
        let wants = self.handshake().needs_mesh();
        !self.has_asked.swap(wants, Ordering::Relaxed) && wants
    }

    /// Counts a further frame of a packet whose first frame was [heard](Self::heard).
    pub(super) fn record_received(&self, bytes: u64) {
        self.received.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The address of the node.
    pub(super) fn place(&self) -> SocketAddr {
        *lock(&self.place)
    }

    /// Sets the node's address from the cluster state. If that address is unchanged but the node answers at a
    /// different address, the call has no effect: the node has moved, and the cluster state is not updated yet.
    pub(super) fn expect_at(&self, place: SocketAddr) {
        let is_new = std::mem::replace(&mut *lock(&self.expected), place) != place;
        if is_new || self.is_silent() || self.way() == Way::Mesh {
            self.move_to(place);
        }
        if self.is_silent() {
            self.note_use();
        }
        lock(&self.path).hurry(now());
        self.handshake().hurry(now());
    }

    /// Sends further frames to this address.
    pub(super) fn move_to(&self, place: SocketAddr) {
        let before = std::mem::replace(&mut *lock(&self.place), place);
        if before != place {
            self.change_path(|path| path.move_away(place.is_ipv4(), now()));
        }
    }

    /// Records that authentic frames with this ticket number have arrived.
    pub(super) fn heard(&self, ticket: u32, bytes: u64) {
        self.answered.store(self.sent.load(Ordering::Relaxed), Ordering::Relaxed);
        self.received.fetch_add(bytes, Ordering::Relaxed);
        self.heard.store(millis(self.born).max(1), Ordering::Relaxed);
        if self.confirms.load(Ordering::Relaxed) == ticket {
            self.confirms.store(0, Ordering::Relaxed);
            self.use_next_key();
        }
    }

    fn use_next_key(&self) {
        let mut sealers = lock(&self.sealers);
        let Some(next) = sealers.next.take() else { return };
        (sealers.current, sealers.since, sealers.is_due) = (Some(next), Some(now()), false);
        sealers.is_outdated = false;
        drop(sealers);
        self.is_used.store(false, Ordering::Relaxed);
        self.handshake().end();
    }

    /// Records that authentic frames have come through the mesh. Call [`Self::heard`] afterwards.
    pub(super) fn record_relayed(&self, bytes: u64) {
        self.relayed.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records frames that were sent to the node. `each` is the maximum size of one frame.
    pub(super) fn record_sent(&self, bytes: usize, each: usize) {
        self.sent.fetch_add(u64::try_from(bytes).unwrap_or_default(), Ordering::Relaxed);
        if each > path::LEAST || each + NEARLY >= self.limit.load(Ordering::Relaxed) {
            self.large.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The key for frames to the node.
    pub(super) fn sealer(&self) -> Option<Arc<Sealer>> {
        let sealers = lock(&self.sealers);
        sealers.current.as_ref().or(sealers.next.as_ref()).cloned()
    }

    /// Whether there is a key for this ticket.
    pub(super) fn has_key_for(&self, ticket: &Ticket) -> bool {
        let sealers = lock(&self.sealers);
        [&sealers.current, &sealers.next].into_iter().flatten().any(|it| it.is_for(ticket))
    }

    /// Installs a new key. If `confirms` is `None`, the key is used at once. Otherwise the key is used after the
    /// node has sent a frame with the ticket number `confirms`, because that frame proves that the node has the
    /// key.
    pub(super) fn install(&self, sealer: Sealer, confirms: Option<u32>) {
        let mut sealers = lock(&self.sealers);
        sealers.next = Some(Arc::new(sealer));
        self.confirms.store(confirms.unwrap_or_default(), Ordering::Relaxed);
        drop(sealers);
        if confirms.is_none() {
            self.use_next_key();
        }
        lock(&self.path).request_probe();
    }

    fn change_path<T>(&self, change: impl FnOnce(&mut Path) -> T) -> T {
        let mut path = lock(&self.path);
        let result = change(&mut path);
        let (limit, is_searching) = path.limit();
        self.limit.store(limit, Ordering::Relaxed);
        let is_relayed = path.way() == Way::Mesh;
        // The mesh cannot fragment frames, so a limit applies there as soon as a probe has confirmed it.
        let is_measured = !is_searching || (is_relayed && limit > path::LEAST);
        self.is_measured.store(is_measured, Ordering::Relaxed);
        self.is_relayed.store(is_relayed, Ordering::Relaxed);
        result
    }

    /// How frames travel to the node.
    pub(super) fn way(&self) -> Way {
        if self.is_relayed.load(Ordering::Relaxed) { Way::Mesh } else { Way::Direct }
    }

    /// The size of the largest datagram that reaches the node, and whether that size is certain.
    pub(super) fn limit(&self) -> (usize, bool) {
        (self.limit.load(Ordering::Relaxed), self.is_measured.load(Ordering::Relaxed))
    }

    /// Whether the node does not answer.
    pub(super) fn is_silent(&self) -> bool {
        let is_unreached = !self.has_key() && self.handshake().is_silent();
        is_unreached || lock(&self.path).is_silent()
    }

    /// See [`Path::request_probe`].
    pub(super) fn request_probe(&self) {
        lock(&self.path).request_probe();
    }

    /// Whether an answer can be expected.
    pub(super) fn may_answer(&self) -> bool {
        !self.is_silent() && (self.has_key() || self.needs_key())
    }

    /// Whether the node has answered a probe since `time`.
    pub(super) fn has_answered_since(&self, time: Instant) -> bool {
        lock(&self.path).answered_at().is_some_and(|at| at >= time)
    }

    /// See [`Path::check`].
    pub(super) fn check(&self) -> (Vec<Probe>, Option<Instant>) {
        // Probes need a key.
        let Some(sealer) = self.sealer() else { return (Vec::new(), None) };
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let traffic = Traffic {
            sent: load(&self.sent),
            received: load(&self.received),
            relayed: load(&self.relayed),
            answered: load(&self.answered),
            large: load(&self.large),
        };
        self.change_path(|path| match path.rest(now(), traffic).filter(|_| self.is_metered()) {
            Some(end) => (Vec::new(), Some(end)),
            None => path.check(now(), traffic, sealer.count()),
        })
    }

    /// Records that this host cannot send this probe.
    pub(super) fn refuse(&self, probe: Probe) {
        self.change_path(|path| path.refuse(probe, now()));
    }

    /// Records the answer to the probe `id`. `count` is the number of frames that the node has received with the
    /// current key. Returns whether the answer was awaited.
    pub(super) fn answered(&self, id: u32, count: u64) -> bool {
        self.change_path(|path| {
            let is_awaited = path.awaits(id);
            path.answered(id, count, now());
            is_awaited
        })
    }

    pub(super) fn status(&self) -> PeerStatus {
        let (is_silent, wants_key) = (self.is_silent(), self.handshake().needs_mesh());
        let path = lock(&self.path);
        let age = lock(&self.sealers).since.map(|since| millis(since) / 1000);
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let heard = load(&self.heard);
        PeerStatus {
            address: Some(self.place()),
            is_silent,
            is_relayed: path.way() == Way::Mesh,
            is_metered: self.is_metered(),
            wants_key,
            round_trip_us: path
                .round_trip()
                .map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
            lost_permille: path.loss(),
            mtu: (!path.limit().1).then(|| path.mtu()),
            key_age_s: age,
            last_heard_ms: (heard > 0).then(|| millis(self.born).saturating_sub(heard)),
            sent_bytes: load(&self.sent),
            received_bytes: load(&self.received),
            refused_frames: load(&self.refused),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_followed_whether_its_frames_or_the_cluster_tell_first() {
        let [old, heard, told] = [1, 2, 3].map(|last| SocketAddr::from(([10, 0, 0, last], 4789)));
        let peer = Peer::new(NodeId::from_raw(1), old);
        peer.move_to(heard);
        peer.heard(1, 100);
        peer.expect_at(old);
        assert_eq!(peer.place(), heard);
        peer.expect_at(told);
        assert_eq!(peer.place(), told, "a new address in the cluster state applies at once");
    }
}
