//! The two datagrams with which data planes agree on keys without their daemons: an offer and its answer. This is
//! signed Diffie-Hellman; docs/design/network-security.md has its rules.

use std::fmt;

use bincode::config::legacy;
use ring::agreement::{self, EphemeralPrivateKey, X25519};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::SystemRandom;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::public_key::PublicKey;

use super::seal::{Cipher, Start, Ticket};

/// The first byte of a greeting. That of a frame is 1.
const KIND: u8 = 2;
const SIGNATURE: usize = 64;
const OF_VOUCHER: &[u8] = b"swarm data plane voucher, version 1\0";
const OF_GREETING: &[u8] = b"swarm data plane greeting, version 1\0";

/// A node's statement that a key speaks for its data plane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Voucher {
    node: u128,
    /// The start number of the daemon.
    boot: u64,
    key: [u8; 32],
    signature: [[u8; 32]; 2],
}

impl Voucher {
    fn statement(&self) -> Vec<u8> {
        [OF_VOUCHER, &self.node.to_be_bytes(), &self.boot.to_be_bytes(), &self.key].concat()
    }
}

/// What lets a data plane speak for its node. The node's own key stays in the daemon.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    seed: [u8; 32],
    voucher: Voucher,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(redacted)")
    }
}

impl Credentials {
    /// Creates a key, for which `sign` vouches with the key of `node`; `None` if either fails.
    pub fn new(
        node: NodeId,
        life: Incarnation,
        sign: &dyn Fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Option<Self> {
        let seed: [u8; 32] = ring::rand::generate(&SystemRandom::new()).ok()?.expose();
        let key = Ed25519KeyPair::from_seed_unchecked(&seed)
            .ok()?
            .public_key()
            .as_ref()
            .try_into()
            .ok()?;
        let mut voucher =
            Voucher { node: node.raw(), boot: life.boot(), key, signature: [[0; 32]; 2] };
        voucher.signature = sign(&voucher.statement())?.as_chunks().0.try_into().ok()?;
        Some(Self { seed, voucher })
    }
}

/// What the sender of a greeting chooses.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Terms {
    /// Rises with each greeting under the same start number.
    pub(crate) sequence: u64,
    pub(crate) start: Start,
    /// The number and the cipher of the ticket that the sender issues.
    pub(crate) number: u32,
    pub(crate) cipher: Cipher,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Body {
    kind: u8,
    voucher: Voucher,
    terms: Terms,
    share: [u8; 32],
    /// The ticket number of the offer that this answers; 0 in an offer.
    answers: u32,
}

/// An offer or an answer. Both have the same length.
#[derive(Debug, Clone)]
pub(crate) struct Greeting {
    body: Body,
    pub(crate) bytes: Vec<u8>,
}

/// A signature also covers the receiver, and the offer that is answered.
fn signed(body: &[u8], to: u128, offer: Option<&Greeting>) -> Vec<u8> {
    [OF_GREETING, &to.to_be_bytes(), body, offer.map_or(&[], |it| &it.bytes)].concat()
}

impl Greeting {
    /// Reads a datagram, without verifying it.
    pub(crate) fn read(datagram: &[u8]) -> Option<Self> {
        let (body, length): (Body, _) =
            bincode::serde::decode_from_slice(datagram, legacy()).ok()?;
        let is_whole = body.kind == KIND && length + SIGNATURE == datagram.len();
        (is_whole && (1..1 << 24).contains(&body.terms.number))
            .then(|| Self { body, bytes: datagram.to_vec() })
    }

    pub(crate) fn sender(&self) -> NodeId {
        NodeId::from_raw(self.body.voucher.node)
    }

    pub(crate) fn terms(&self) -> Terms {
        self.body.terms
    }

    /// Orders the greetings of a node, without a wall clock.
    pub(crate) fn stamp(&self) -> (u64, u64) {
        (self.body.voucher.boot, self.body.terms.sequence)
    }

    /// The ticket number of the offer that this answers; `None` for an offer.
    pub(crate) fn answers(&self) -> Option<u32> {
        Some(self.body.answers).filter(|it| *it != 0)
    }

    /// Whether the node with `key` has sent this to the node of `own`.
    pub(crate) fn is_authentic(
        &self,
        key: PublicKey,
        own: &Credentials,
        offer: Option<&Self>,
    ) -> bool {
        let holds = |key: &[u8; 32], text: Vec<u8>, signature: &[u8]| {
            UnparsedPublicKey::new(&ED25519, key).verify(&text, signature).is_ok()
        };
        let (voucher, (body, signature)) =
            (&self.body.voucher, self.bytes.split_at(self.bytes.len() - SIGNATURE));
        holds(key.as_bytes(), voucher.statement(), voucher.signature.as_flattened())
            && holds(&voucher.key, signed(body, own.voucher.node, offer), signature)
    }
}

/// A greeting of this node, with its secret.
#[derive(Debug)]
pub(crate) struct Own {
    pub(crate) greeting: Greeting,
    secret: EphemeralPrivateKey,
}

impl Own {
    /// An offer to the node `to`, or the answer to its `offer`; `None` without randomness.
    pub(crate) fn new(
        own: &Credentials,
        to: NodeId,
        terms: Terms,
        offer: Option<&Greeting>,
    ) -> Option<Self> {
        let secret = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).ok()?;
        let share = secret.compute_public_key().ok()?.as_ref().try_into().ok()?;
        let answers = offer.map_or(0, |it| it.terms().number);
        let body = Body { kind: KIND, voucher: own.voucher, terms, share, answers };
        let mut bytes = bincode::serde::encode_to_vec(&body, legacy()).ok()?;
        let signature = Ed25519KeyPair::from_seed_unchecked(&own.seed).ok()?.sign(&signed(
            &bytes,
            to.raw(),
            offer,
        ));
        bytes.extend(signature.as_ref());
        Some(Self { greeting: Greeting { body, bytes }, secret })
    }

    /// The tickets that this node and the other one have issued; `None` if the other share is invalid.
    pub(crate) fn agree(self, theirs: &Greeting) -> Option<[Ticket; 2]> {
        let share = agreement::UnparsedPublicKey::new(&X25519, theirs.body.share);
        let extract = |shared: &[u8]| Salt::new(HKDF_SHA256, OF_GREETING).extract(shared);
        let shared = agreement::agree_ephemeral(self.secret, &share, extract).ok()?;
        let ticket = |issuer: &Greeting, user: &Greeting| {
            let (Terms { number, cipher, .. }, mut secret) = (issuer.terms(), [0; 32]);
            shared
                .expand(&[&issuer.bytes, &user.bytes], HKDF_SHA256)
                .ok()?
                .fill(&mut secret)
                .ok()?;
            Some(Ticket { number, cipher, secret })
        };
        Some([ticket(&self.greeting, theirs)?, ticket(theirs, &self.greeting)?])
    }
}
