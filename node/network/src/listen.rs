//! Lets the daemon listen at the address of the DNS server, which every container in a network reaches.

use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::dns::DNS_SERVER;
use crate::kernel::{NAMES, within};

/// The file of the containers' network of `node`.
pub fn namespace_file(node: &str) -> PathBuf {
    Path::new(NAMES).join(crate::plane::interface(node))
}

/// Listens on `port` in the containers' network of `node`. Blocking.
///
/// # Errors
/// When the data plane has not created that network yet, or the port is in use.
pub fn listen_inside(node: &str, port: u16) -> io::Result<TcpListener> {
    let namespace = File::open(namespace_file(node))?;
    within(namespace, || TcpListener::bind((DNS_SERVER, port)))
}
