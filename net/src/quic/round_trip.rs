//! Reads the round trip to a peer, and measures it again when it has grown.
//!
//! QUIC's measurement includes the handshake of a busy machine, and an outage between a packet and its
//! acknowledgement. An idle connection has too few packets to correct that, and would pass for a slow link.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::time::sleep;

use super::limits::{MEASUREMENTS, NEAR};
use super::shared::Shared;
use crate::rpc::Lane;
use crate::transport::Membership;

/// The rounds of measurements that have to agree. They outlast a short overload of either machine.
const STEADY_ROUNDS: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Distance {
    Measuring,
    /// The shortest round trip since the last measurement.
    Verified(Duration),
}

/// The peers whose round trip is longer than [`NEAR`]. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct FarPeers(Arc<Mutex<HashMap<NodeId, Distance>>>);

impl FarPeers {
    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Distance>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records `round_trip`, and returns whether the caller has to measure it again.
    fn note(&self, node: NodeId, round_trip: Duration) -> bool {
        let mut peers = self.lock();
        let known = match peers.get(&node) {
            Some(Distance::Measuring) => return false,
            Some(Distance::Verified(known)) => *known,
            None => NEAR,
        };
        let is_due = has_grown(known, round_trip);
        if is_due {
            peers.insert(node, Distance::Measuring);
        } else if round_trip > NEAR {
            peers.insert(node, Distance::Verified(round_trip.min(known)));
        } else {
            peers.remove(&node);
        }
        is_due
    }

    fn end(&self, node: NodeId, verified: Option<Duration>) {
        match verified {
            Some(round_trip) => self.lock().insert(node, Distance::Verified(round_trip)),
            None => self.lock().remove(&node),
        };
    }
}

impl Shared {
    /// The round trip to `node`, from the connection with the most measurements, in either direction. Lanes for
    /// bulk data are the last resort, because their packets wait in queues.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let lanes = [Lane::Raft, Lane::Gossip, Lane::Rpc].into_iter();
        let dialed = lanes.filter_map(|lane| self.pool.known(node, lane)?.live());
        let best = dialed.chain(self.inbound.of_raft(node)).max_by_key(acknowledgements);
        let connection = best.or_else(|| self.inbound.nearest(node))?;
        let round_trip = connection.rtt();
        if !self.is_metered(node) && self.far_peers.note(node, round_trip) {
            // The timing of Raft waits for the measurement between two voters.
            let is_worker = |it| self.members.membership(it) == Membership::Member(Role::Worker);
            let may_wait = is_worker(node) || is_worker(self.me);
            let pause = NEAR + if may_wait { self.crowd() } else { Duration::ZERO };
            let peers = self.far_peers.clone();
            let measured =
                self.closing.clone().run_until_cancelled_owned(measure(connection, pause));
            self.tasks
                .spawn("round trip", async move { peers.end(node, measured.await.flatten()) });
        }
        Some(round_trip)
    }
}

fn has_grown(before: Duration, now: Duration) -> bool {
    now > before * 3 / 2
}

fn acknowledgements(connection: &Connection) -> u64 {
    connection.stats().frame_rx.acks
}

/// Sends empty datagrams, which the peer acknowledges and ignores, until the round trip is steady. Returns `None`
/// if the peer is near, or the connection is lost.
async fn measure(connection: Connection, pause: Duration) -> Option<Duration> {
    let mut steady = 0;
    while steady < STEADY_ROUNDS {
        let (before, known) = (connection.rtt(), acknowledgements(&connection));
        for _ in 0..MEASUREMENTS {
            if connection.rtt() <= NEAR {
                return None;
            }
            connection.send_datagram(Bytes::new()).ok()?;
            sleep(pause).await;
        }
        let (after, answers) = (connection.rtt(), acknowledgements(&connection) - known);
        let is_steady = !has_grown(before, after) && !has_grown(after, before);
        steady = if is_steady && answers >= MEASUREMENTS as u64 / 4 { steady + 1 } else { 0 };
    }
    Some(connection.rtt())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_link_is_measured_again_only_when_it_seems_to_get_slower() {
        let (peers, node) = (FarPeers::default(), NodeId::from_raw(1));
        let check = |rows: &[(u64, bool)]| {
            for (ms, is_due) in rows {
                assert_eq!(peers.note(node, Duration::from_millis(*ms)), *is_due, "{ms} ms");
            }
        };
        check(&[(100, false), (150, false), (600, true), (2000, false), (1, false), (600, false)]);
        peers.end(node, Some(Duration::from_millis(600)));
        check(&[(900, false), (200, false), (300, false), (301, true)]);
        peers.end(node, Some(Duration::from_millis(300)));
        check(&[(1, false), (200, true)]);
    }
}
