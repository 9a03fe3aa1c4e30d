//! How a node joins, maintains its membership, and leaves.

pub(crate) mod absence;
pub mod address;
pub(crate) mod authority;
pub(crate) mod ca_adoption;
pub mod certificate;
pub(crate) mod departure;
pub mod interfaces;
pub mod join;
pub(crate) mod key_distribution;
mod known_peers;
pub(crate) mod leave;
pub(crate) mod maintenance;
pub(crate) mod metered;
pub(crate) mod nearest_peers;
pub(crate) mod node_key;
pub(crate) mod port_authority;
pub(crate) mod reach;
pub(crate) mod removal_notice;
pub(crate) mod sealing;
pub(crate) mod succession;
pub(crate) mod tokens;
