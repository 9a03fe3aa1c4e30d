//! What networks of containers need from their machine, for `swarm doctor`. Nothing is changed on it.

mod firewall;
mod kernel;

pub use firewall::{HostFirewall, closed_firewalls};
pub use kernel::{Missing, missing};
