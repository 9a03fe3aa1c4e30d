//! The network between nodes: identities (`ca`), the QUIC mesh (`quic`), calls and streams over the mesh (`rpc`,
//! `transport`), and gossip.
//!
//! For each remote method, this crate knows only its name, its allowed callers and whether it is a single call or
//! a stream. The node's handlers decide what a message means. The crate exposes no types of quinn or rustls.

mod address_book;
pub mod allowance;
pub mod ca;
mod call_error;
pub mod clock;
#[cfg(test)]
pub(crate) mod conformance;
mod error;
pub mod frame;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod gossip;
pub mod jwt;
pub mod late;
pub mod port;
mod provider;
pub mod quic;
pub mod rpc;
mod silence;
#[cfg(any(test, feature = "testing"))]
pub mod sim;
mod stream;
pub mod task;
pub mod tick;
pub mod transport;
pub mod tunnel;
pub mod views;
pub mod websocket;

pub use error::Error;
pub use provider::provider;
