//! What Compose files and Docker's API have in common: Docker's words and defaults in the types of the model.

pub mod health;
pub mod mounts;
pub mod templates;

use swarm_model::mount::Propagation;

/// The warning about ports that are asked for on all nodes.
pub const NOT_EVERYWHERE: &str =
    "the port is published on the nodes that run a task, not on every node";

/// The name of a capability as it is stored.
pub fn capability(text: &str) -> String {
    let name = text.trim().to_ascii_uppercase();
    name.strip_prefix("CAP_").map(str::to_owned).unwrap_or(name)
}

/// Reads how mounts below a directory appear elsewhere.
///
/// # Errors
/// When there is no such word.
pub fn parse_propagation(text: &str) -> Result<Propagation, String> {
    match text {
        "private" | "rprivate" => Ok(Propagation::Rprivate),
        "slave" | "rslave" => Ok(Propagation::Rslave),
        "shared" | "rshared" => Ok(Propagation::Rshared),
        _ => Err(format!("\"{text}\" is none of rprivate, rslave, rshared")),
    }
}
