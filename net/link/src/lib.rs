//! The link between a site and its hub: one QUIC connection with pinned keys, on which either end opens streams.
//!
//! This crate stores nothing, and does not decide which sites are admitted. It exposes no library's types.

pub mod admission;
mod codec;
mod endpoint;
pub mod greeting;
mod key;
pub mod lineage;
mod link;
mod stream;
pub mod tls;
mod token;
mod window;

pub use codec::{decode, encode};
pub use endpoint::{Arrival, Dialer, Listener, redial_pause};
pub use key::{ClusterKey, verify};
pub use link::{Incoming, Kind, Link};
pub use stream::Stream;
pub use token::{JoinRequest, Origin, SiteToken};
