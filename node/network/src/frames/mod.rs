//! Encrypted frames between the nodes: the packets of containers on their way through UDP.
//!
//! See docs/design/network.md for the format and its rules.

pub(crate) mod fuzz;
mod key;
mod message;
mod packet;
mod replay;
mod seal;
mod smaller;
mod sum;

pub(crate) use message::Message;
pub(crate) use packet::{FACTS, Joined, addresses, cut};
pub(crate) use seal::{AROUND, Opener, Sealer};
pub use seal::{Cipher, Start, Ticket};
pub(crate) use smaller::{Smaller, smaller};
