//! Encrypted connections between the mirror processes of two nodes. They do not pass the daemon.

mod connection;
mod keys;

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

pub(crate) use self::connection::{Receiver, Sender, accept, connect};
pub(crate) use self::keys::Identity;
pub use self::keys::{PrivateKey, PublicKey};
use crate::protocol::Hello;

/// The node that has a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Where its mirror process listens.
    pub address: SocketAddr,
    /// The key of its streams.
    pub key: PublicKey,
}

/// The first message of a connection. A later version adds variants.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Opening {
    /// The answer is an optional `Welcome`. Orders and answers follow.
    Session { volume: String, hello: Hello },
    /// Each pulse says whether the primary's machine shuts down, and gets a `()` back while the secondary
    /// follows it. No disk and no order delays them.
    Pulse { volume: String, hello: Hello },
}
