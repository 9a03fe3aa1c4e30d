//! The kinds of objects.
//!
//! Configs, secrets, volumes, networks and balancers are *named objects*: their ids, versions, events, snapshots,
//! permissions, API routes and command lines are derived from the table below. To add a kind, put its spec in a
//! new file here, implement [`Named`] for the spec, and append a row to the table.

pub mod balancer;
pub mod config;
mod declaration;
mod named;
pub mod secret;
#[macro_use]
mod table;
pub mod network;
pub mod volume;

pub use declaration::{Declaration, SpecVisitor};
pub use named::Named;

use balancer::BalancerSpec;
use config::ConfigSpec;
use network::NetworkSpec;
use secret::SecretSpec;
use volume::VolumeSpec;

// Each row has a kind, its name, and a command that lists such objects. Rows for named objects also have the spec
// type. Stored data contains row numbers, so the order must not change.
kinds! {
    /// The cluster itself.
    Cluster("cluster", "swarm status"),
    /// A node.
    Node("node", "swarm node ls"),
    /// A service.
    Service("service", "swarm service ls"),
    /// A task.
    Task("task", "swarm service ps SERVICE"),
    /// Bytes that services read as files.
    Config("config", "swarm config ls") = ConfigSpec,
    /// A join token.
    Token("token", "swarm join-token"),
    /// Like a config, but readable only by the tasks that use the secret.
    Secret("secret", "swarm secret ls") = SecretSpec,
    /// A directory that outlives tasks.
    Volume("volume", "swarm volume ls") = VolumeSpec,
    /// Connects the containers of services.
    Network("network", "swarm network ls") = NetworkSpec,
    /// Forwards traffic to the containers with certain labels.
    Balancer("balancer", "swarm balancer ls") = BalancerSpec,
    /// An object of another API.
    Resource("resource", "kubectl get"),
}
