//! Calls between nodes: the list of methods, their callers, and their binary headers.
//!
//! The transports deliver calls, and the handler responds to them.

pub(crate) mod admission;
mod method;
mod refusal;
pub(crate) mod wire;

pub use method::{Callers, Kind, Lane, Method, Rule};
pub use refusal::{Refusal, RefusalCode};
