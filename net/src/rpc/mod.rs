//! Calls between nodes: the list of methods, who may call each method, and the binary headers of calls.
//!
//! This module neither sends nor answers calls. A transport, either QUIC or the simulated network, delivers each
//! call, and the receiving node's handler responds.

pub(crate) mod admission;
mod method;
mod refusal;
pub(crate) mod wire;

pub use method::{Callers, Kind, Lane, Method, Rule};
pub use refusal::{Refusal, RefusalCode};
