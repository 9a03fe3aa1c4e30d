//! How a node joins, maintains its membership, and leaves.

pub mod address;
pub(crate) mod authority;
pub mod certificate;
pub(crate) mod departure;
pub(crate) mod departures;
pub(crate) mod dismissal;
pub mod interfaces;
pub mod join;
pub(crate) mod key_distribution;
pub mod keys;
mod known_peers;
pub(crate) mod leave;
pub(crate) mod maintenance;
pub mod members;
pub(crate) mod nearest_peers;
pub(crate) mod node_key;
pub(crate) mod offers;
pub(crate) mod sealing;
pub(crate) mod tokens;
