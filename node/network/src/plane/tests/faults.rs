//! The faults of a simulation, and their effect on frames.

use std::time::Duration;

use crate::frames::Greeting;
use crate::plane::path::Way;

/// The largest frame on a link with an MTU of 1,500.
pub(super) const DIRECT_MAX: usize = 1472;
/// What QUIC adds to a frame.
const QUIC: usize = 38;
/// The largest datagram of the mesh.
const MESH_MAX: usize = 1452;
/// The time that a frame takes in each way.
const DIRECT_DELAY: Duration = Duration::from_millis(1);
const MESH_DELAY: Duration = Duration::from_millis(3);

/// The generator SplitMix64.
#[derive(Debug)]
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ mixed >> 31) >> 32).unwrap() % end
    }

    fn happens(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn millis(&mut self, end: usize) -> Duration {
        Duration::from_millis(self.below(end).try_into().unwrap())
    }
}

/// A fault of one node, or of the links to and from that node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Loss,
    /// Frames arrive twice. The copy may come late, and by the other way.
    Duplication,
    Reordering,
    /// A bit of some frames changes.
    Corruption,
    /// The frames that the node sends directly are lost.
    OneWayLoss,
    Partition,
    /// Large datagrams are dropped without an error.
    MtuHole,
    OnlyQuic,
    /// The node gets a new address. The cluster state has the old address until the fault ends.
    NewAddress,
    /// The node relays no frames, exchanges no keys, and does not learn the cluster state.
    DaemonDown,
    /// The answers in all key exchanges of the node are lost.
    NoKeyExchange,
    /// The node's data plane starts again, without any state.
    Restart,
}

impl Fault {
    pub(super) const ALL: [Self; 12] = [
        Self::Loss,
        Self::Duplication,
        Self::Reordering,
        Self::Corruption,
        Self::OneWayLoss,
        Self::Partition,
        Self::MtuHole,
        Self::OnlyQuic,
        Self::NewAddress,
        Self::DaemonDown,
        Self::NoKeyExchange,
        Self::Restart,
    ];
}

/// A frame on its way.
#[derive(Debug, Clone)]
pub(super) struct Flight {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) way: Way,
    pub(super) frame: Vec<u8>,
}

/// The present faults, each with its node.
#[derive(Debug, Default)]
pub(super) struct Faults(pub(super) Vec<(Fault, usize)>);

impl Faults {
    pub(super) fn has(&self, fault: Fault, nodes: &[usize]) -> bool {
        self.0.iter().any(|(it, node)| *it == fault && nodes.contains(node))
    }

    /// The copies of a frame that arrive, each with its delay.
    pub(super) fn carry(&self, mut flight: Flight, random: &mut Random) -> Vec<(Duration, Flight)> {
        let (ends, size) = ([flight.from, flight.to], flight.frame.len());
        let has = |fault| self.has(fault, &ends);
        let most = if has(Fault::MtuHole) { 1300 } else { DIRECT_MAX };
        let (mut delay, other_way, is_blocked) = match flight.way {
            Way::Direct => {
                let is_blocked =
                    has(Fault::OnlyQuic) || self.has(Fault::OneWayLoss, &[flight.from]);
                (DIRECT_DELAY, Way::Mesh, is_blocked || size > most)
            }
            Way::Mesh => (
                MESH_DELAY,
                Way::Direct,
                has(Fault::DaemonDown) || size + QUIC > most.min(MESH_MAX),
            ),
        };
        let is_answer = Greeting::read(&flight.frame).is_some_and(|it| it.answers().is_some());
        if is_blocked
            || is_answer && has(Fault::NoKeyExchange)
            || has(Fault::Partition)
            || has(Fault::Loss) && random.happens(30)
        {
            return Vec::new();
        }
        if has(Fault::Corruption) && random.happens(20) {
            flight.frame[random.below(size)] ^= 1 << random.below(8);
        }
        if has(Fault::Reordering) {
            delay += random.millis(300);
        }
        let copy = has(Fault::Duplication).then(|| {
            let way = if random.happens(50) { other_way } else { flight.way };
            (delay + random.millis(2000), Flight { way, ..flight.clone() })
        });
        [(delay, flight)].into_iter().chain(copy).collect()
    }
}
