//! The decoders of this crate, for the fuzz driver; see [`swarm_model::fuzz`].

mod ca;
mod heads;
mod message;

pub use ca::ROOT_PEM;
pub use message::message;

use swarm_model::fuzz::Target;

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    heads::REQUEST,
    heads::ANSWER,
    heads::HELLO,
    heads::FAREWELL,
    heads::REFUSAL,
    ca::CERTIFICATE,
    ca::REQUEST,
    ca::ROOT,
    ca::ROOTS,
    ca::AUTHORITIES,
    ca::IDENTITY,
    ca::TOKEN,
    crate::jwt::TOKEN,
    crate::quic::beacon::BEACON,
    crate::gossip::fuzz::PACKET,
    crate::gossip::fuzz::EXCHANGE,
    crate::gossip::fuzz::CORE,
];
