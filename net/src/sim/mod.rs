//! A simulated network inside one process, for tests: it delays and loses packets, cuts links, and stops and
//! restarts nodes. A seed determines all random choices.
//!
//! It implements [`Transport`](crate::transport::Transport) with the same admission rules, limits and errors as
//! QUIC. It uses the runtime's clock, so with a paused clock hours pass in seconds. It does not model packets,
//! congestion or TLS. It only models what users of QUIC observe: packet loss delays messages, and a cut link is
//! silent until the idle timeout.

mod connection;
mod fabric;
mod link;
mod network;
mod port;
mod pump;
mod state;
#[cfg(test)]
mod tests;

pub use link::Link;
pub use network::Network;
pub use state::Certificate;
