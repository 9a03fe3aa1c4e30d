//! The binary form of the membership protocol. Fixed layout, big endian; every length is checked.
//!
//! - A packet has a header. If it has claims, their number u16 and the claims follow.
//! - A header has kind u8, refutations u16, probe number u8, and the identities of source and target. The messages
//!   of an indirect probe add the identity of the third node involved.
//! - An identity has node u128, incarnation u128, bump u32, IP version u8 (4 or 6), the address's octets, and port
//!   u16. The bump is a counter that orders the identities of one node.
//! - A claim has an identity, refutations u16, and state u8.
//!
//! The field "refutations" counts how often a node has refuted the suspicion that it is down.

use std::net::{IpAddr, SocketAddr};

use bytes::{Buf, BufMut, Bytes};
use swarm_model::id::{Incarnation, NodeId};

use super::identity::Identity;
use super::members::Liveness;
use super::roster::Claim;

/// With IPv6 addresses, this many claims fit in the 1,024 bytes that all versions accept.
pub(super) const CLAIMS_PER_PACKET: usize = 15;

/// The start of a packet. It also claims that `src` is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) src: Identity,
    pub(super) refutations: u16,
    pub(super) dst: Identity,
    pub(super) message: Message,
}

/// The purpose of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Message {
    /// A probe with its number.
    Ping(u8),
    /// The answer to a probe.
    Ack(u8),
    /// Asks a helper to probe `target`.
    PingReq { target: Identity, probe_number: u8 },
    /// A helper's probe on behalf of `origin`.
    IndirectPing { origin: Identity, probe_number: u8 },
    /// The answer to a helper, which forwards it to `target`.
    IndirectAck { target: Identity, probe_number: u8 },
    /// A helper reports that `origin` has answered.
    ForwardedAck { origin: Identity, probe_number: u8 },
    /// Introduces the sender to any process of the receiver. It has no claims.
    Announce,
    /// The answer to an announcement.
    Feed,
    /// Only carries claims.
    Gossip,
    /// The sender considers the receiver down.
    TurnUndead,
}

/// Why bytes are not a valid packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("the packet ends too early")]
    Short,
    #[error("{what} {found} is unknown")]
    Unknown { what: &'static str, found: u8 },
}

fn need(buf: &impl Buf, bytes: usize) -> Result<(), CodecError> {
    if buf.remaining() < bytes { Err(CodecError::Short) } else { Ok(()) }
}

fn put_identity(id: &Identity, buf: &mut impl BufMut) {
    buf.put_u128(id.node.raw());
    buf.put_u128(id.incarnation.raw());
    buf.put_u32(id.bump);
    match id.addr.ip() {
        IpAddr::V4(ip) => {
            buf.put_u8(4);
            buf.put_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            buf.put_u8(6);
            buf.put_slice(&ip.octets());
        }
    }
    buf.put_u16(id.addr.port());
}

fn take_identity(buf: &mut impl Buf) -> Result<Identity, CodecError> {
    need(buf, 37)?;
    let node = NodeId::from_raw(buf.get_u128());
    let incarnation = Incarnation::from_raw(buf.get_u128());
    let bump = buf.get_u32();
    let ip: IpAddr = match buf.get_u8() {
        4 => {
            need(buf, 6)?;
            buf.get_u32().to_be_bytes().into()
        }
        6 => {
            need(buf, 18)?;
            buf.get_u128().to_be_bytes().into()
        }
        found => return Err(CodecError::Unknown { what: "address family", found }),
    };
    Ok(Identity { node, incarnation, bump, addr: SocketAddr::new(ip, buf.get_u16()) })
}

/// The kind and the probe number of a message, and the third node if the message is part of an indirect probe.
fn parts(message: &Message) -> (u8, u8, Option<&Identity>) {
    match message {
        Message::Ping(probe) => (1, *probe, None),
        Message::Ack(probe) => (2, *probe, None),
        Message::PingReq { target, probe_number } => (3, *probe_number, Some(target)),
        Message::IndirectPing { origin, probe_number } => (4, *probe_number, Some(origin)),
        Message::IndirectAck { target, probe_number } => (5, *probe_number, Some(target)),
        Message::ForwardedAck { origin, probe_number } => (6, *probe_number, Some(origin)),
        Message::Announce => (7, 0, None),
        Message::Feed => (8, 0, None),
        Message::Gossip => (9, 0, None),
        Message::TurnUndead => (11, 0, None),
    }
}

fn take_message(kind: u8, probe_number: u8, buf: &mut impl Buf) -> Result<Message, CodecError> {
    Ok(match kind {
        1 => Message::Ping(probe_number),
        2 => Message::Ack(probe_number),
        3 => Message::PingReq { target: take_identity(buf)?, probe_number },
        4 => Message::IndirectPing { origin: take_identity(buf)?, probe_number },
        5 => Message::IndirectAck { target: take_identity(buf)?, probe_number },
        6 => Message::ForwardedAck { origin: take_identity(buf)?, probe_number },
        7 => Message::Announce,
        8 => Message::Feed,
        9 => Message::Gossip,
        11 => Message::TurnUndead,
        found => return Err(CodecError::Unknown { what: "message kind", found }),
    })
}

/// A packet with at most [`CLAIMS_PER_PACKET`] claims.
pub(super) fn encode(header: &Header, claims: &[Claim]) -> Bytes {
    let mut buf = Vec::<u8>::with_capacity(256);
    let (kind, probe, third) = parts(&header.message);
    buf.put_u8(kind);
    buf.put_u16(header.refutations);
    buf.put_u8(probe);
    for id in [&header.src, &header.dst].into_iter().chain(third) {
        put_identity(id, &mut buf);
    }
    if !claims.is_empty() {
        buf.put_u16(u16::try_from(claims.len()).expect("a packet has few claims"));
    }
    for claim in claims {
        put_identity(&claim.id, &mut buf);
        buf.put_u16(claim.refutations);
        buf.put_u8(match claim.liveness {
            Liveness::Alive => 0,
            Liveness::Suspect => 1,
            Liveness::Down => 2,
        });
    }
    buf.into()
}

pub(super) fn decode(mut buf: &[u8]) -> Result<(Header, Vec<Claim>), CodecError> {
    need(&buf, 4)?;
    let (kind, refutations, probe) = (buf.get_u8(), buf.get_u16(), buf.get_u8());
    let (src, dst) = (take_identity(&mut buf)?, take_identity(&mut buf)?);
    let message = take_message(kind, probe, &mut buf)?;
    let mut claims = Vec::new();
    if !buf.is_empty() {
        need(&buf, 2)?;
        for _ in 0..buf.get_u16() {
            claims.push(take_claim(&mut buf)?);
        }
    }
    Ok((Header { src, refutations, dst, message }, claims))
}

fn take_claim(buf: &mut impl Buf) -> Result<Claim, CodecError> {
    let id = take_identity(buf)?;
    need(buf, 3)?;
    let refutations = buf.get_u16();
    let liveness = match buf.get_u8() {
        0 => Liveness::Alive,
        1 => Liveness::Suspect,
        2 => Liveness::Down,
        found => return Err(CodecError::Unknown { what: "member state", found }),
    };
    Ok(Claim { id, refutations, liveness })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn id(node: u128, addr: SocketAddr) -> Identity {
        Identity {
            bump: 7,
            incarnation: Incarnation::from_raw(9),
            ..Identity::unknown(NodeId::from_raw(node), addr)
        }
    }

    #[test]
    fn the_layout_is_pinned() {
        let four = id(1, SocketAddr::from(([10, 0, 0, 3], 2377)));
        let claim = Claim { id: four, refutations: 258, liveness: Liveness::Suspect };
        let mut expected = [0u8; 46];
        expected[15] = 1;
        expected[31] = 9;
        expected[35] = 7;
        expected[36..].copy_from_slice(&[4, 10, 0, 0, 3, 9, 73, 1, 2, 1]);
        let header = Header { src: four, refutations: 258, dst: four, message: Message::Ping(5) };
        let bytes = encode(&header, &[claim]);
        assert_eq!(bytes[90..92], [0, 1]);
        assert_eq!(bytes[92..], expected);
        assert_eq!(decode(&bytes), Ok((header, vec![claim])));
        let bytes = encode(&header, &[]);
        assert_eq!(bytes[..4], [1, 1, 2, 5]);
        assert_eq!(bytes[4..47], expected[..43]);
        assert_eq!(bytes.len(), 90);
    }

    #[test]
    fn every_message_round_trips_and_every_cut_is_an_error() {
        let four = id(1, SocketAddr::from(([10, 0, 0, 3], 2377)));
        let six = id(2, SocketAddr::from(([1, 2, 3, 4, 5, 6, 7, 8], 1)));
        let (target, origin, probe_number) = (six, six, 3);
        for message in [
            Message::Ping(1),
            Message::Ack(2),
            Message::PingReq { target, probe_number },
            Message::IndirectPing { origin, probe_number },
            Message::IndirectAck { target, probe_number },
            Message::ForwardedAck { origin, probe_number },
            Message::Announce,
            Message::Feed,
            Message::Gossip,
            Message::TurnUndead,
        ] {
            let header = Header { src: four, refutations: 4, dst: six, message };
            let bytes = encode(&header, &[]);
            assert_eq!(decode(&bytes), Ok((header, Vec::new())));
            for end in 0..bytes.len() {
                assert!(decode(&bytes[..end]).is_err(), "{header:?} cut at {end}");
            }
        }
        let header = Header { src: six, refutations: 0, dst: six, message: Message::Gossip };
        let claim = Claim { id: six, refutations: 0, liveness: Liveness::Down };
        assert!(encode(&header, &[claim; CLAIMS_PER_PACKET]).len() <= 1024);
    }

    proptest! {
        #[test]
        fn hostile_bytes_never_panic(bytes: Vec<u8>) {
            drop(decode(&bytes));
            take_claim(&mut &bytes[..]).ok();
        }
    }
}
