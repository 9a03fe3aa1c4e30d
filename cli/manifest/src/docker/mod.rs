//! Code that Compose files and Docker's API share. It maps Docker's terms and defaults to the model's types.

pub mod health;
pub mod mounts;
pub mod templates;

use swarm_model::mount::{Mount, MountSource, Propagation};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::Order;

/// The warning for a port that the user expects to be published on every node.
pub const NOT_EVERYWHERE: &str =
    "the port is published on the nodes that run a task, not on every node";

/// A network has IPv6 if this label has the value `true`.
pub const IPV6_LABEL: &str = "swarm.ipv6";

/// The order of updates and rollbacks for a service that chooses none. A service with a writable bind mount gets
/// Docker's default, stop-first, because two programs that write to one directory can damage it. Sockets hold no
/// data, so they do not count.
pub fn default_order(template: &TaskTemplate) -> Option<Order> {
    let is_written = |mount: &Mount| match &mount.source {
        MountSource::Bind(bind) => !bind.read_only && !bind.path.ends_with(".sock"),
        MountSource::Tmpfs(_) | MountSource::Volume(_) => false,
    };
    template.runtime.program().mounts.iter().any(is_written).then_some(Order::StopFirst)
}

/// The name of a capability as it is stored: in upper case and without `CAP_`.
pub fn capability(text: &str) -> String {
    let name = text.trim().to_ascii_uppercase();
    name.strip_prefix("CAP_").map(str::to_owned).unwrap_or(name)
}

/// Parses a mount propagation mode.
///
/// # Errors
/// When the mode is unknown.
pub fn parse_propagation(text: &str) -> Result<Propagation, String> {
    match text {
        "private" | "rprivate" => Ok(Propagation::Rprivate),
        "slave" | "rslave" => Ok(Propagation::Rslave),
        "shared" | "rshared" => Ok(Propagation::Rshared),
        _ => Err(format!("\"{text}\" is not one of rprivate, rslave, rshared")),
    }
}
