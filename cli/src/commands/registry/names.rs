//! The names of registries, and of the objects that store their logins and mirrors.

use swarm_images::Reference;

/// The name of the objects that belong to a registry: the secret with its login, and the config with its mirrors.
pub(super) fn object_name(registry: &str) -> String {
    format!("registry-{}", registry.replace(':', "-"))
}

/// The registry as it is written in image names.
pub(super) fn host(registry: &str) -> &str {
    Reference::registry_at(registry)
}
