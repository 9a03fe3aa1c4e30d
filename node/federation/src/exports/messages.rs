//! The messages that set up a connection to an exported service.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarm_link::Stream;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;

/// The largest message.
pub(super) const MESSAGE_BYTES_MAX: usize = 1024;
/// Time limit for setting up a connection.
const PATIENCE: Duration = Duration::from_secs(30);

/// What a container has dialed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Call {
    /// The namespace, as the hub names it.
    pub(super) namespace: Namespace,
    /// The service's name in the files.
    pub(super) service: String,
    /// The exporting fleet, once it is chosen. Several fleets may export a service of one name.
    pub(super) fleet: Option<Name>,
    /// `None` for any site.
    pub(super) site: Option<Name>,
    pub(super) port: u16,
}

/// What the hub tells each of the two sites about the other.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) name: Name,
    pub(super) key: [u8; 32],
}

pub(super) fn refusal(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, why)
}

/// Runs the steps that set up a connection, within the time limit.
pub(super) async fn in_time<T>(steps: BoxFuture<'_, io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(PATIENCE, steps).await?
}

/// Answers a request with the reason for its refusal, or with an empty text.
pub(super) async fn answer(stream: &mut Stream, error: Option<&io::Error>) -> io::Result<()> {
    stream.send_bytes(error.map(ToString::to_string).unwrap_or_default().as_bytes()).await
}

/// Waits for an [`answer`].
pub(super) async fn accepted(stream: &mut Stream) -> io::Result<()> {
    match String::from_utf8_lossy(&stream.receive_bytes(MESSAGE_BYTES_MAX).await?).as_ref() {
        "" => Ok(()),
        why => Err(refusal(&why.replace(char::is_control, " "))),
    }
}
