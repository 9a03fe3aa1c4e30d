//! The names of registries, and of the objects that store their logins and mirrors.

/// The name of the objects that belong to a registry: the secret with its login, and the config with its mirrors.
pub(super) fn object_name(registry: &str) -> String {
    format!("registry-{}", registry.replace(':', "-"))
}

/// The registry as it is written in image names.
pub(super) fn host(registry: &str) -> &str {
    let rest = registry.trim_start_matches("https://").trim_start_matches("http://");
    match rest.split('/').next().unwrap_or(rest) {
        "" | "index.docker.io" | "registry-1.docker.io" => "docker.io",
        host => host,
    }
}
