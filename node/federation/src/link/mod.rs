//! Who belongs to a hub, and both ends of the links. What the streams of a link carry is left to other modules.

mod addresses;
pub(crate) mod dialer;
mod enrolment;
mod handle;
pub(crate) mod listener;
pub mod membership;
mod memory;
mod peers;
mod presence;
mod records;
pub(crate) mod rotation;
mod session;
pub mod sites;
mod streams;
pub mod succession;
pub mod tokens;
pub mod unlocking;
mod uplink;

pub use handle::Links;
pub use membership::Joining;
pub(crate) use memory::Memory;
pub use presence::Presence;
pub use records::Membership;
pub use uplink::LinkState;
