//! The APIs over TCP: the port of the managers, and the port that `swarm kubeconfig` opens on one node.
//!
//! Both end TLS and pass the plain text through a socket pair. Handlers therefore see the same kind of connection
//! as on a socket, and the port can end a connection even after an HTTP upgrade.

mod client;
pub(crate) mod kubeconfig;
mod limits;
mod listener;
pub(crate) mod managers;
mod settings;
pub(crate) mod tasks;

pub(crate) use settings::Served;
pub use settings::ViaKubeconfig;
