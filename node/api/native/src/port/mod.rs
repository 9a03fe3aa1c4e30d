//! The APIs over TCP: the port of the managers, and those that `swarm kubeconfig` and `swarm dashboard` open.
//!
//! All of them pass the plain text through a socket pair. Handlers therefore see the same kind of connection
//! as on a socket, and the port can end a connection even after an HTTP upgrade.

pub mod browser;
mod client;
pub mod client_files;
pub(crate) mod dashboard;
pub(crate) mod kubeconfig;
mod limits;
mod listener;
pub(crate) mod managers;
mod settings;
mod ssh_tunnel;
pub(crate) mod tasks;

pub(crate) use listener::{HEAD_MAX, carry};
pub(crate) use settings::Served;
pub use settings::ViaKubeconfig;
