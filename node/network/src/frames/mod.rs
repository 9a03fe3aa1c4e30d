//! Encrypted frames, which carry the packets of containers between nodes over UDP.
//!
//! See docs/design/network.md for the format and its rules.

mod checksum;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod greeting;
mod ipv6;
mod key;
mod message;
mod oversized;
mod packet;
mod replay;
mod seal;

pub use greeting::Credentials;
pub(crate) use greeting::{Greeting, Own, Terms};
pub(crate) use ipv6::ipv6_addresses;
pub(crate) use message::Message;
pub(crate) use oversized::{Oversized, oversized};
pub(crate) use packet::{Joined, OFFLOAD_LENGTH, addresses, cut};
pub use seal::{Cipher, Start, Ticket};
pub(crate) use seal::{OVERHEAD, Opener, Sealer};
