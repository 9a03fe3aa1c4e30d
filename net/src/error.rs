//! The errors of this crate other than failed calls to other nodes. They concern binding a port, identities,
//! tokens and joining.
//!
//! A failed call returns `transport::CallError`, and an invalid frame causes `frame::FrameError`.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::rpc::Refusal;

/// A failure of this crate outside a call. Nothing was changed unless the variant says so.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Another program uses the port. Stop it or choose another address.
    #[error("udp port {addr} is in use: stop the program that uses it, or choose another port")]
    PortInUse {
        /// The requested address.
        addr: SocketAddr,
    },
    /// The address does not belong to this machine. Choose another.
    #[error("{addr} is not an address of this machine: choose one that is, or 0.0.0.0")]
    AddressUnavailable {
        /// The requested address.
        addr: SocketAddr,
    },
    /// The socket cannot be opened for another reason.
    #[error("udp port {addr} cannot be opened")]
    Bind {
        /// The requested address.
        addr: SocketAddr,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// A certificate, key, signing request or sealed value is invalid, or cannot be created. A retry would fail
    /// too.
    #[error("the {what} is not usable: {reason}")]
    Certificate {
        /// The kind of object.
        what: &'static str,
        /// Why the object is not usable.
        reason: String,
    },
    /// A file cannot be read or written, or its contents are damaged.
    #[error("{} cannot be {action}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The attempted action, as it appears in the message: `read`, `written` or `used`.
        action: &'static str,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The text is not a valid join token. Copy it again.
    #[error("this is not a join token: {reason}")]
    Token {
        /// The problem with the text.
        reason: &'static str,
    },
    /// The node at the address does not belong to the token's cluster. Nothing secret was sent.
    #[error(
        "{addr} does not belong to the cluster of this token: check the address, \
         or get a new token from that cluster with `swarm join-token`"
    )]
    WrongCluster {
        /// The address.
        addr: SocketAddr,
    },
    /// The node at the address is a worker. Nothing secret was sent.
    #[error(
        "{addr} is a worker, and nodes can only join through a manager: give the address of a \
         manager"
    )]
    NotManager {
        /// The address.
        addr: SocketAddr,
    },
    /// The cluster has replaced its CA since the token was made. Nothing secret was sent.
    #[error(
        "the cluster at {addr} has replaced its certificate authority since this token was made: \
         get a new token with `swarm join-token` on a manager"
    )]
    CaReplaced {
        /// The address.
        addr: SocketAddr,
    },
    /// The machine at the address presents a certificate that the member list contradicts: the certificate's node
    /// is not a member, or has a different recorded key.
    #[error(
        "the machine at {addr} is not a manager of this cluster, although the CA has signed its certificate"
    )]
    Impostor {
        /// The address.
        addr: SocketAddr,
    },
    /// A call to one member was answered by another member, for example because their addresses have changed.
    #[error("another node answers at {addr}")]
    OtherNode {
        /// The address.
        addr: SocketAddr,
    },
    /// The peer's certificate is not valid according to the local clock: one of the clocks is far off.
    #[error(
        "the certificate of {addr} is not valid at this machine's time ({reason}): \
         set the clocks of both machines"
    )]
    ClockSkew {
        /// The address.
        addr: SocketAddr,
        /// The result of the check.
        reason: String,
    },
    /// None of the addresses answered.
    #[error(
        "no node answers: {tried}: check the addresses, and that the firewall allows UDP, or TCP to a \
         manager with --listen-tcp"
    )]
    Unreachable {
        /// Each address with the reason for its failure.
        tried: String,
    },
    /// The deadline passed after the request was sent: the cluster may already have registered this node.
    #[error("{addr} did not answer the request in time; it may have been carried out: try again")]
    NoAnswer {
        /// The address.
        addr: SocketAddr,
    },
    /// The cluster refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl Error {
    pub(crate) fn certificate(what: &'static str, reason: impl ToString) -> Self {
        Self::Certificate { what, reason: reason.to_string() }
    }
}
