//! The state of the connection to one peer on one lane: live, being dialed, or down until the next dial may start.
//!
//! A lane is a class of traffic that has its own connection. The module `dial` makes the connection.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, VarInt};
use swarm_model::backoff::doubled;
use swarm_model::id::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::bare::Channel;
use super::unanswered::Unanswered;
use super::{codes, limits};
use crate::rpc::Lane;
use crate::transport::CallError;
use crate::tunnel::queue::FairQueue;

pub(crate) struct Link {
    pub(super) node: NodeId,
    pub(super) lane: Lane,
    pub(super) state: watch::Sender<State>,
    /// Makes a running dial start over.
    pub(super) again: Notify,
    /// Notified when a datagram is sent while the acknowledgement of an earlier datagram is overdue.
    pub(super) overdue: Notify,
    /// Notified when the peer has opened a connection of its own.
    pub(super) visited: Notify,
    /// On the relay lane: what waits to be sent.
    pub(super) envelopes: FairQueue,
    /// Each open stream holds a clone.
    pub(super) streams: Arc<()>,
    unanswered: Mutex<Unanswered>,
    channel: Mutex<Weak<Channel>>,
    /// Datagrams for the connection that is being dialed.
    waiting: Mutex<VecDeque<Bytes>>,
}

pub(super) struct State {
    pub(super) phase: Phase,
    /// A counter of dials. A waiting caller uses the counter to tell whether the awaited dial has failed.
    pub(super) attempt: u64,
    pub(super) failures: u32,
    /// The round trip of the last handshake. It gives a distant peer more time for the next dial, even if the last
    /// dial ran out of time after its handshake.
    pub(super) round_trip: Option<Duration>,
}

pub(super) enum Phase {
    /// No connection. The next dial may start at `retry_at`. `fault` is the error of the last dial.
    Down {
        retry_at: Instant,
        fault: Option<CallError>,
    },
    Dialing {
        since: Instant,
    },
    Live(Connection),
}

/// The next step of a caller.
pub(super) enum Step {
    Take(Connection),
    Fail(CallError),
    Dial,
    WaitUntil(Instant),
    Wait,
}

impl Link {
    pub(crate) fn new(node: NodeId, lane: Lane) -> Self {
        let phase = Phase::Down { retry_at: Instant::now(), fault: None };
        let (state, _) = watch::channel(State { phase, attempt: 0, failures: 0, round_trip: None });
        Self {
            node,
            lane,
            state,
            again: Notify::new(),
            overdue: Notify::new(),
            visited: Notify::new(),
            envelopes: FairQueue::default(),
            unanswered: Mutex::default(),
            channel: Mutex::default(),
            streams: Arc::default(),
            waiting: Mutex::default(),
        }
    }

    /// The connection, if there is one now.
    pub(crate) fn live(&self) -> Option<Connection> {
        match &self.state.borrow().phase {
            Phase::Live(connection) => Some(connection.clone()),
            Phase::Down { .. } | Phase::Dialing { .. } => None,
        }
    }

    pub(super) fn step(
        &self,
        changes: &mut watch::Receiver<State>,
        joined: &mut Option<u64>,
    ) -> Step {
        let state = changes.borrow_and_update();
        match &state.phase {
            Phase::Live(connection) => Step::Take(connection.clone()),
            Phase::Dialing { .. } => {
                *joined = Some(state.attempt);
                Step::Wait
            }
            Phase::Down { fault: Some(fault), .. } if *joined == Some(state.attempt) => {
                Step::Fail(fault.clone())
            }
            Phase::Down { retry_at, .. } if *retry_at > Instant::now() => {
                Step::WaitUntil(*retry_at)
            }
            Phase::Down { .. } => Step::Dial,
        }
    }

    pub(super) fn unreachable(&self, reason: &str) -> CallError {
        CallError::Unreachable { node: self.node, reason: reason.to_owned() }
    }

    /// Ends a failed dial.
    pub(super) fn down(&self, fault: CallError, is_metered: bool) {
        tracing::debug!(peer = %self.node, lane = ?self.lane, error = %fault, "dial failed");
        self.queue().clear();
        self.envelopes.clear();
        self.state.send_modify(|state| {
            let (first, longest) = limits::BACK_OFF;
            let longest = if is_metered { limits::METERED_PAUSE } else { longest };
            let wait = doubled((first, longest), state.failures.min(10));
            state.failures = state.failures.saturating_add(1);
            state.phase = Phase::Down { retry_at: Instant::now() + wait, fault: Some(fault) };
        });
    }

    pub(super) fn unanswered(&self) -> MutexGuard<'_, Unanswered> {
        self.unanswered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The bare packets of the live connection.
    pub(super) fn channel(&self) -> MutexGuard<'_, Weak<Channel>> {
        self.channel.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a datagram is sent on `connection`.
    pub(super) fn sending(&self, connection: &Connection) {
        let stats = connection.stats();
        if self.unanswered().sent(Instant::now(), stats.udp_rx.bytes, stats.path.rtt) {
            self.overdue.notify_waiters();
        }
    }

    /// Replaces the connection `old` with `new`, and closes `old` unless users' streams may be on it. Returns
    /// false and changes nothing if the link no longer holds `old`.
    pub(super) fn replace(&self, old: &Connection, new: &Connection) -> bool {
        let replaced = self.state.send_if_modified(|state| {
            let held = state.holds(old);
            if held {
                state.phase = Phase::Live(new.clone());
            }
            held
        });
        if replaced && !matches!(self.lane, Lane::Rpc | Lane::Bulk | Lane::Proxy) {
            old.close(codes::DONE, b"moved");
        }
        replaced
    }

    /// Drops a broken connection; the next call dials.
    pub(crate) fn lost(&self, connection: &Connection) {
        self.state.send_if_modified(|state| {
            let held = state.holds(connection);
            if held {
                state.phase = Phase::Down { retry_at: Instant::now(), fault: None };
            }
            held
        });
    }

    /// Called when the peer is known to be alive. Ends a back-off, and restarts a dial that has been running for
    /// longer than `patience`.
    pub(crate) fn seen(&self, patience: Duration) {
        let received = self.live().map(|connection| connection.stats().udp_rx.bytes);
        self.unanswered().received_at_visit = received;
        // The peer may have restarted or moved, which only QUIC's own packets find out.
        if let Some(channel) = self.channel().upgrade().filter(|_| self.lane == Lane::Gossip) {
            channel.suspend();
        }
        self.visited.notify_one();
        self.hurry(patience);
    }

    /// Closes the connection, so that pending calls need not wait for their deadlines. `why` is sent for the
    /// peer's log. The next call dials again.
    pub(crate) fn reconnect(&self, why: &[u8]) {
        self.end(codes::DONE, why);
        self.hurry(Duration::ZERO);
    }

    /// Called after this node's certificate was renewed. The live connection keeps serving its open streams, and
    /// the next call dials a new connection.
    pub(crate) fn renew(&self) {
        if let Some(connection) = self.live() {
            self.lost(&connection);
        }
    }

    fn hurry(&self, patience: Duration) {
        let mut again = false;
        self.state.send_if_modified(|state| match &mut state.phase {
            Phase::Down { retry_at, .. } => {
                *retry_at = Instant::now();
                state.failures = 0;
                true
            }
            Phase::Dialing { since } => {
                again = since.elapsed() >= patience;
                false
            }
            Phase::Live(_) => false,
        });
        if again {
            self.again.notify_waiters();
        }
    }

    /// Closes the connection because the peer was removed from the cluster.
    pub(crate) fn cut(&self, words: &[u8]) {
        self.end(codes::REMOVED, words);
    }

    fn end(&self, code: VarInt, words: &[u8]) {
        if let Some(connection) = self.live() {
            connection.close(code, words);
            self.lost(&connection);
        }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, VecDeque<Bytes>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    pub(super) fn holds(&self, connection: &Connection) -> bool {
        matches!(&self.phase, Phase::Live(held) if held.stable_id() == connection.stable_id())
    }
}
