//! Checks whether this machine meets the requirements of container networks, for `swarm doctor` and for error
//! messages. The checks change nothing on the machine.

mod firewall;
mod kernel;

pub use firewall::{HostFirewall, PortFilter, closed_firewalls};
pub(crate) use kernel::with_missing_features;
pub use kernel::{Missing, missing, missing_features};
