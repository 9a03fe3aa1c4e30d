//! *Bare packets*: sealed UDP packets beside a QUIC connection, with keys that are exported from its TLS session.
//!
//! QUIC acknowledges every packet and sets timers for it, which is most of the cost of a heartbeat. A bare packet
//! has neither. It consists of [`FIRST_BYTE`], the channel's id (8 bytes), a counter (u64, big endian), and the
//! kind and body under ChaCha20-Poly1305. The module `beats` decides when to send one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, Side};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use zeroize::Zeroizing;

/// To a firewall or an older node, the packet is a QUIC packet of an unknown connection.
const FIRST_BYTE: u8 = 0x40;
const LABEL: &[u8] = b"EXPORTER-swarm bare packets 1";
/// Received packets that wait for the connection's task. Further ones are dropped.
const WAITING: usize = 16;
/// How long an answer shows that bare packets arrive. It is far below the idle timeout of the gossip lane, so
/// that an ordinary datagram keeps that connection open.
const PROVEN: Duration = Duration::from_secs(30);
/// The pause before a peer that has not answered is tried again.
const TRIAL_PAUSE: Duration = Duration::from_secs(10);

type Id = [u8; 8];
/// The id, the key of the dialing side, and the key of the accepting side.
type Material = [u8; 72];

/// What a packet carries. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Asks for a `Proof`.
    Trial = 0,
    /// Shows that bare packets pass in both directions.
    Proof = 1,
    /// A datagram of gossip.
    Datagram = 2,
    /// The request of a Raft heartbeat.
    Heartbeat = 3,
    /// The counter of a `Heartbeat`, and its answer.
    Answer = 4,
}

const KINDS: [Kind; 5] = [Kind::Trial, Kind::Proof, Kind::Datagram, Kind::Heartbeat, Kind::Answer];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Packet {
    pub(super) counter: u64,
    pub(super) kind: Kind,
    pub(super) body: Bytes,
}

/// The channels of one port. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Channels(Arc<Mutex<HashMap<Id, Weak<Channel>>>>);

/// A new channel, and the requests that arrive on it.
pub(super) type Opened = (Arc<Channel>, mpsc::Receiver<Packet>);

impl Channels {
    fn lock(&self) -> MutexGuard<'_, HashMap<Id, Weak<Channel>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the channel of `connection`. A second call for one connection would use the same nonces again.
    pub(super) fn open(&self, connection: &Connection) -> Option<Opened> {
        let mut material: Zeroizing<Material> = Zeroizing::new([0; 72]);
        connection.export_keying_material(&mut material[..], LABEL, b"").ok()?;
        self.with_material(&material, connection.side())
    }

    fn with_material(&self, material: &Material, side: Side) -> Option<Opened> {
        let (id, keys) = material.split_first_chunk::<8>()?;
        let (dialing, accepting) = keys.split_at(32);
        let (own, peer) =
            if side.is_client() { (dialing, accepting) } else { (accepting, dialing) };
        let key = |it: &[u8]| UnboundKey::new(&CHACHA20_POLY1305, it).ok().map(LessSafeKey::new);
        let (requests, received) = mpsc::channel(WAITING);
        let channel = Arc::new(Channel {
            id: *id,
            own_key: key(own)?,
            peer_key: key(peer)?,
            state: Mutex::default(),
            requests,
            all: self.clone(),
        });
        self.lock().insert(*id, Arc::downgrade(&channel));
        Some((channel, received))
    }

    /// Passes `bytes` to their channel. Returns false if they name none, as QUIC's own packets do.
    pub(super) fn receive(&self, bytes: &[u8]) -> bool {
        let split = bytes.strip_prefix(&[FIRST_BYTE]).and_then(|it| it.split_first_chunk::<8>());
        let Some((id, rest)) = split else { return false };
        let channel = self.lock().get(id).and_then(Weak::upgrade);
        let Some(channel) = channel else { return false };
        if let Some(packet) = channel.unseal(rest) {
            channel.accept(packet);
        }
        true
    }
}

/// One end of the bare packets of one connection.
#[derive(Debug)]
pub(super) struct Channel {
    id: Id,
    own_key: LessSafeKey,
    peer_key: LessSafeKey,
    state: Mutex<State>,
    requests: mpsc::Sender<Packet>,
    all: Channels,
}

#[derive(Debug, Default)]
struct State {
    sent: u64,
    /// The highest counter that has arrived. Bit `n` of `seen` stands for the counter `newest - n`.
    newest: u64,
    seen: u64,
    proven_at: Option<Instant>,
    tried_at: Option<Instant>,
    /// The callers that wait for an answer, with the counters of their requests.
    callers: Vec<(u64, oneshot::Sender<Bytes>)>,
}

impl State {
    /// Records `counter`. Returns false if it has arrived before, or is too old to tell.
    fn is_new(&mut self, counter: u64) -> bool {
        let shifted = |bits: u64, by: u64| if by < 64 { bits << by } else { 0 };
        self.seen = shifted(self.seen, counter.saturating_sub(self.newest));
        self.newest = self.newest.max(counter);
        let unseen = shifted(1, self.newest - counter) & !self.seen;
        self.seen |= unseen;
        unseen != 0
    }
}

fn nonce(counter: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

impl Channel {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The bytes of the next packet. `caller` gets the answer to it.
    pub(super) fn seal(
        &self,
        kind: Kind,
        body: &[u8],
        caller: Option<oneshot::Sender<Bytes>>,
    ) -> Vec<u8> {
        let mut state = self.state();
        state.sent += 1;
        let counter = state.sent;
        state.callers.retain(|it| !it.1.is_closed());
        state.callers.extend(caller.map(|it| (counter, it)));
        let mut text = [&[kind as u8][..], body].concat();
        let sealed = self.own_key.seal_in_place_append_tag(nonce(counter), Aad::empty(), &mut text);
        sealed.expect("only hundreds of gigabytes are too long for the cipher");
        [&[FIRST_BYTE][..], &self.id, &counter.to_be_bytes(), &text].concat()
    }

    fn unseal(&self, bytes: &[u8]) -> Option<Packet> {
        let (counter, sealed) = bytes.split_first_chunk::<8>()?;
        let (counter, mut text) = (u64::from_be_bytes(*counter), sealed.to_vec());
        let text = self.peer_key.open_in_place(nonce(counter), Aad::empty(), &mut text).ok()?;
        let (kind, body) = text.split_first()?;
        let (kind, body) = (*KINDS.get(usize::from(*kind))?, Bytes::copy_from_slice(body));
        self.state().is_new(counter).then_some(Packet { counter, kind, body })
    }

    fn accept(&self, packet: Packet) {
        let mut state = self.state();
        match packet.kind {
            Kind::Proof => state.proven_at = Some(Instant::now()),
            Kind::Answer => {
                let request = packet.body.first_chunk::<8>().map(|it| u64::from_be_bytes(*it));
                if let Some(index) = state.callers.iter().position(|it| Some(it.0) == request)
                    && state.callers.swap_remove(index).1.send(packet.body.slice(8..)).is_ok()
                {
                    state.proven_at = Some(Instant::now());
                }
            }
            Kind::Trial | Kind::Datagram | Kind::Heartbeat => drop(self.requests.try_send(packet)),
        }
    }

    /// Whether the peer has recently answered a bare packet.
    pub(super) fn is_proven(&self) -> bool {
        self.state().proven_at.is_some_and(|at| at.elapsed() < PROVEN)
    }

    /// Starts a trial if one is due, and returns its packet.
    pub(super) fn trial(&self) -> Option<Vec<u8>> {
        if self.state().tried_at.is_some_and(|at| at.elapsed() < TRIAL_PAUSE) {
            return None;
        }
        self.suspend();
        Some(self.seal(Kind::Trial, &[], None))
    }

    /// Leaves all traffic to QUIC until a trial succeeds.
    pub(super) fn suspend(&self) {
        let mut state = self.state();
        (state.proven_at, state.tried_at) = (None, Some(Instant::now()));
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.all.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(side: Side) -> Opened {
        let material: Material = std::array::from_fn(|index| u8::try_from(index).unwrap());
        Channels::default().with_material(&material, side).unwrap()
    }

    #[test]
    fn only_an_intact_packet_of_the_peer_arrives_and_only_once() {
        let ((near, mut reflected), (far, mut arrived)) = (end(Side::Client), end(Side::Server));
        let packet = near.seal(Kind::Datagram, b"beat", None);
        let hex: Vec<_> = packet.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex.concat(),
            "40000102030405060700000000000000016967ad1c206ab69af98b9c89b4dc5ca89bf0d569c4"
        );
        for index in 0..packet.len() {
            let mut damaged = packet.clone();
            damaged[index] ^= 0x10;
            far.all.receive(&damaged);
            far.all.receive(&packet[..index]);
        }
        near.all.receive(&packet);
        assert!(arrived.is_empty() && reflected.try_recv().is_err());
        assert!(far.all.receive(&packet) && far.all.receive(&packet));
        let expected = Packet { counter: 1, kind: Kind::Datagram, body: "beat".into() };
        assert_eq!((arrived.try_recv().ok(), arrived.try_recv().ok()), (Some(expected), None));
    }

    #[test]
    fn packets_may_overtake_each_other_but_not_repeat() {
        let (mut state, mut counters) = (State::default(), vec![2, 1, 2, 1, 66, 2, 3, 3, 999, 65]);
        counters.retain(|it| state.is_new(*it));
        assert_eq!(counters, [2, 1, 66, 3, 999]);
    }

    #[test]
    fn a_late_answer_does_not_confirm_a_newer_heartbeat() {
        let (near, far) = (end(Side::Client).0, end(Side::Server).0);
        let (caller, mut answer) = oneshot::channel();
        near.seal(Kind::Heartbeat, b"", Some(oneshot::channel().0));
        near.seal(Kind::Heartbeat, b"", Some(caller));
        for (request, is_awaited) in [(1_u64, false), (2, true)] {
            near.all.receive(&far.seal(Kind::Answer, &request.to_be_bytes(), None));
            assert_eq!((answer.try_recv().is_ok(), near.is_proven()), (is_awaited, is_awaited));
        }
    }
}
