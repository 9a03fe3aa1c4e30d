//! TLS of the API's TCP port: its certificate authority (CA), and both ends of a connection.
//!
//! This module only proves which key a client has. The API decides whose key that is.

mod any_key;
mod certificates;
mod client;
mod server;
#[cfg(test)]
mod tests;

pub use certificates::{Authority, KeyAndCertificate, SERVER_NAME, public_key};
pub use client::{Connector, is_untrusted};
pub(crate) use server::outer_acceptor;
pub use server::{Accepted, Acceptor};

/// A stream of bytes in both directions.
pub trait Duplex:
    tokio::io::AsyncRead + tokio::io::AsyncWrite + std::fmt::Debug + Send + Unpin
{
}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + std::fmt::Debug + Send + Unpin> Duplex
    for T
{
}

/// Sends small writes at once, and notices within a minute that the peer of an idle connection has vanished.
pub fn tune(stream: &tokio::net::TcpStream) {
    use rustix::net::sockopt;
    let probe = std::time::Duration::from_secs(10);
    // The connection works without these options.
    stream.set_nodelay(true).ok();
    sockopt::set_tcp_keepidle(stream, 2 * probe).ok();
    sockopt::set_tcp_keepintvl(stream, probe).ok();
    sockopt::set_tcp_keepcnt(stream, 4).ok();
    sockopt::set_socket_keepalive(stream, true).ok();
}
