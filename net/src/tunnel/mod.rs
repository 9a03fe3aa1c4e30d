//! Carries QUIC packets where UDP does not pass: over a WebSocket in TLS, directly or through an HTTP proxy.
//!
//! The mesh and the links of sites share this module. It authenticates nobody: only the TLS inside QUIC is
//! trusted. See docs/design/paths.md.

mod carry;
mod client;
pub(crate) mod queue;
mod server;
pub(crate) mod switch;

pub use client::{HEAD_START, Host, Internet, Tunnel, fall_back, is_distant};
pub use server::TcpPort;
pub use switch::{Switch, Voucher};

/// The QUIC endpoint behind a TCP port that a tunnel leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// The mesh of the node's cluster.
    Mesh,
    /// A hub's port for sites.
    Sites,
}

impl Service {
    const fn path(self) -> &'static str {
        match self {
            Self::Mesh => "/.well-known/swarm/mesh",
            Self::Sites => "/.well-known/swarm/sites",
        }
    }
}
