//! What the parts of a hub or site keep in memory. Only its own part can look into each.

use std::sync::OnceLock;

use swarm_access::Caller;
use swarm_link::Stream;
use tokio::sync::{Mutex, mpsc};

#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) links: crate::link::Memory,
    pub(crate) hub: crate::hub::Memory,
    pub(crate) exports: crate::exports::Memory,
    pub(crate) downloads: crate::transfer::Memory,
    /// Held while this node applies a bundle.
    pub(crate) bundle: Mutex<()>,
    /// Takes the streams with the hub's commands.
    pub(crate) commands: OnceLock<mpsc::Sender<(Caller, Stream)>>,
}
