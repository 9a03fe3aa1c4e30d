//! The keys of Compose files and their effect. The tables of docs/compose.md are generated from these lists.

/// The effect of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The same effect as in Docker. No code reads the keys that only document something, like `expose`.
    Same,
    /// The same effect as in Docker, except for this difference.
    Differs(&'static str),
    /// No effect, for this reason. The file works without the key.
    None(&'static str),
    /// The file is refused, because ignoring the key would change the file's meaning.
    Refused(&'static str),
}

use Effect::{Differs, None as Without, Refused, Same};

/// A key and its effect.
pub(super) type Key = (&'static str, Effect);

const LIMITS_ARE: &str = "the limits are `cpus`, `mem_limit` and `pids_limit`";
const NOT_SHARED: &str = "it cannot be shared with other containers or the node";
const OWN_CACHE: &str = "each node has its own build cache";
const NO_PRIVILEGES: &str = "builds have no additional privileges";
const NO_ATTESTATIONS: &str = "builds create no attestations";
const HOOKS: &str = "use `swarm service update --pre` or `--post` after the deployment";

/// At the top level of a file.
pub(super) const FILE: &[Key] = &[
    ("configs", Same),
    ("include", Same),
    ("models", Refused("there is no model runner: run the model as a service")),
    ("name", Differs("the stack's name comes from the command line")),
    ("networks", Same),
    ("secrets", Same),
    ("services", Same),
    ("version", Same),
    ("volumes", Same),
];

/// In `services.NAME`.
pub(super) const SERVICE: &[Key] = &[
    ("annotations", Without("no other runtime reads them")),
    ("attach", Same),
    ("blkio_config", Without(LIMITS_ARE)),
    (
        "build",
        Differs(
            "each deployment builds the image `STACK-SERVICE`. A service that also has `image` is built only \
             with `--build` or `pull_policy: build`",
        ),
    ),
    ("cap_add", Same),
    ("cap_drop", Same),
    ("cgroup", Differs("`host` is refused")),
    ("cgroup_parent", Without("each task has a control group of its own")),
    ("command", Same),
    ("configs", Same),
    ("container_name", Differs("it is an alias of the service in its networks")),
    ("cpu_count", Without(LIMITS_ARE)),
    ("cpu_percent", Without(LIMITS_ARE)),
    ("cpu_period", Same),
    ("cpu_quota", Same),
    ("cpu_rt_period", Without(LIMITS_ARE)),
    ("cpu_rt_runtime", Without(LIMITS_ARE)),
    ("cpu_shares", Without(LIMITS_ARE)),
    ("cpus", Same),
    ("cpuset", Without(LIMITS_ARE)),
    ("credential_spec", Without("it applies only to Windows")),
    (
        "depends_on",
        Differs(
            "it also applies to updates and new replicas: they only start while the other service runs. With \
             `service_completed_successfully`, the other service is a job. `restart` has no effect",
        ),
    ),
    ("deploy", Same),
    ("develop", Without("it is for `docker compose watch`")),
    ("device_cgroup_rules", Refused("name the devices in `devices`")),
    ("devices", Same),
    ("dns", Same),
    ("dns_opt", Same),
    ("dns_search", Same),
    ("domainname", Without("add the domain to `hostname`")),
    ("entrypoint", Same),
    ("env_file", Same),
    ("environment", Same),
    ("expose", Same),
    ("extends", Same),
    ("external_links", Without("services in the same network find each other by name")),
    ("extra_hosts", Same),
    ("gpus", Refused("GPUs need a driver in the container: name the node's device in `devices`")),
    ("group_add", Same),
    ("healthcheck", Same),
    ("hostname", Same),
    ("image", Same),
    ("init", Same),
    ("ipc", Differs("`host`, `service:…` and `container:…` are refused")),
    ("isolation", Without("it applies only to Windows")),
    ("label_file", Same),
    ("labels", Same),
    ("links", Differs("the alias works in the whole network")),
    (
        "logging",
        Differs(
            "each node keeps 3 files of 10 MiB for a task, and `swarm service logs` shows them. \
             Settings other than `max-size: 10m` with `max-file: 3` and the driver `json-file` or \
             `local` cause a warning",
        ),
    ),
    ("mac_address", Without("the cluster chooses the addresses")),
    ("mem_limit", Same),
    ("mem_reservation", Same),
    ("mem_swappiness", Without(LIMITS_ARE)),
    ("memswap_limit", Without(LIMITS_ARE)),
    ("models", Refused("there is no model runner: run the model as a service")),
    (
        "network_mode",
        Differs(
            "`bridge` isolates the service, so `links` do not work. `service:…` and `container:…` are refused",
        ),
    ),
    ("networks", Same),
    ("oom_kill_disable", Without(LIMITS_ARE)),
    ("oom_score_adj", Without(LIMITS_ARE)),
    ("pid", Refused(NOT_SHARED)),
    ("pids_limit", Same),
    ("platform", Differs("it selects nodes with this CPU architecture")),
    ("ports", Same),
    ("post_start", Refused(HOOKS)),
    ("pre_start", Refused(HOOKS)),
    ("pre_stop", Refused(HOOKS)),
    ("privileged", Same),
    ("profiles", Same),
    ("provider", Refused("only containers can be started")),
    ("pull_policy", Differs("except for `build`, `--resolve-image` decides for all services")),
    ("pull_refresh_after", Without("`--resolve-image` decides for all services")),
    ("read_only", Same),
    ("restart", Differs("without it, containers are restarted, as in Docker Swarm")),
    ("runtime", Differs("runtimes other than `runc` are refused")),
    ("scale", Same),
    ("secrets", Same),
    ("security_opt", Differs("SELinux labels are not supported")),
    ("shm_size", Same),
    (
        "stdin_open",
        Differs(
            "the standard input stays open, but only the API attaches to it; `swarm exec -it` starts a shell",
        ),
    ),
    ("stop_grace_period", Same),
    ("stop_signal", Same),
    ("storage_opt", Without("containers share the disk of their node")),
    ("sysctls", Same),
    ("tmpfs", Same),
    ("tty", Same),
    ("ulimits", Same),
    ("use_api_socket", Refused("mount `/var/run/docker.sock` in `volumes`")),
    ("user", Same),
    ("userns_mode", Differs("only `host` is accepted, which is always the case")),
    ("uts", Refused(NOT_SHARED)),
    ("volumes", Same),
    ("volumes_from", Refused("mount the same volumes in both services")),
    ("working_dir", Same),
];

/// In `services.NAME.build`.
pub(super) const BUILD: &[Key] = &[
    (
        "additional_contexts",
        Without("a build has one context, and `COPY --from` takes stages and images"),
    ),
    ("args", Same),
    ("cache_from", Without(OWN_CACHE)),
    ("cache_to", Without(OWN_CACHE)),
    ("context", Differs("it has to be a directory")),
    ("dockerfile", Same),
    ("dockerfile_inline", Same),
    ("entitlements", Without(NO_PRIVILEGES)),
    ("extra_hosts", Same),
    ("isolation", Without("it applies only to Windows")),
    ("labels", Same),
    ("network", Differs("it is `host` or `none`")),
    ("no_cache", Same),
    ("platforms", Differs("it has an effect only with one platform")),
    ("privileged", Without(NO_PRIVILEGES)),
    ("provenance", Without(NO_ATTESTATIONS)),
    ("pull", Same),
    ("sbom", Without(NO_ATTESTATIONS)),
    ("secrets", Same),
    ("shm_size", Without("use `RUN --mount=type=tmpfs,target=/dev/shm`")),
    ("ssh", Without("builds get no SSH agent, so give them a key in `secrets`")),
    ("tags", Same),
    ("target", Same),
    ("ulimits", Without("use `ulimit` in `RUN`")),
];

/// In `services.NAME.deploy`.
pub(super) const DEPLOY: &[Key] = &[
    ("endpoint_mode", Same),
    ("labels", Same),
    ("mode", Same),
    ("placement", Same),
    ("replicas", Same),
    ("resources", Same),
    ("restart_policy", Same),
    ("rollback_config", Same),
    ("update_config", Differs("a failed update is rolled back, unless `failure_action` is set")),
];

/// In `services.NAME.deploy.placement`.
pub(super) const PLACEMENT: &[Key] =
    &[("constraints", Same), ("max_replicas_per_node", Same), ("preferences", Same)];

/// In `services.NAME.deploy.resources`.
pub(super) const RESOURCES: &[Key] = &[("limits", Same), ("reservations", Same)];

/// In `services.NAME.deploy.resources.limits`.
pub(super) const LIMITS: &[Key] = &[("cpus", Same), ("memory", Same), ("pids", Same)];

/// In `services.NAME.deploy.resources.reservations`.
pub(super) const RESERVATIONS: &[Key] = &[
    ("cpus", Same),
    (
        "devices",
        Refused(
            "GPUs need a driver in the container: name the node's device in `devices` of the service",
        ),
    ),
    ("generic_resources", Same),
    ("memory", Same),
];

/// In `services.NAME.deploy.restart_policy`.
pub(super) const RESTART: &[Key] =
    &[("condition", Same), ("delay", Same), ("max_attempts", Same), ("window", Same)];

/// In `services.NAME.deploy.update_config` and `rollback_config`.
pub(super) const UPDATE: &[Key] = &[
    ("delay", Same),
    ("failure_action", Same),
    ("max_failure_ratio", Same),
    ("monitor", Same),
    ("order", Same),
    ("parallelism", Same),
];

/// In `services.NAME.healthcheck`.
pub(super) const HEALTH: &[Key] = &[
    ("disable", Same),
    ("interval", Same),
    ("retries", Same),
    ("start_interval", Same),
    ("start_period", Same),
    ("test", Same),
    ("timeout", Same),
];

/// In `services.NAME.ports`.
pub(super) const PORT: &[Key] = &[
    ("app_protocol", Same),
    (
        "host_ip",
        Differs(
            "the port answers at that address on the nodes that run a task; with an IPv6 address, it is \
             not published",
        ),
    ),
    ("mode", Same),
    ("name", Same),
    ("protocol", Same),
    ("published", Same),
    ("target", Same),
];

/// In `services.NAME.volumes`.
pub(super) const MOUNT: &[Key] = &[
    ("bind", Same),
    ("consistency", Same),
    ("image", Refused("images cannot be mounted")),
    ("read_only", Same),
    ("source", Same),
    ("target", Same),
    ("tmpfs", Same),
    ("type", Differs("`cluster`, `image` and `npipe` are refused")),
    ("volume", Same),
];

/// In `services.NAME.volumes.bind`.
pub(super) const BIND: &[Key] = &[
    ("create_host_path", Same),
    ("propagation", Same),
    (
        "recursive",
        Without("mounts below the source are mounted as well, and read-only if the source is"),
    ),
    ("selinux", Without("containers get no SELinux labels")),
];

/// In `services.NAME.volumes.volume`.
pub(super) const VOLUME_USE: &[Key] = &[("labels", Same), ("nocopy", Same), ("subpath", Same)];

/// In `services.NAME.volumes.tmpfs`.
pub(super) const TMPFS: &[Key] = &[("mode", Same), ("size", Same)];

/// In `services.NAME.networks.NETWORK`.
pub(super) const MEMBERSHIP: &[Key] = &[
    ("aliases", Same),
    ("driver_opts", Without("the driver has no options")),
    ("gw_priority", Without("containers reach the outside through their node")),
    ("interface_name", Without("the cluster chooses the names")),
    (
        "ipv4_address",
        Differs("it is the virtual address of the service; its tasks have other addresses"),
    ),
    ("ipv6_address", Without("the cluster chooses the addresses: use the name of the service")),
    ("link_local_ips", Without("the cluster chooses the addresses")),
    ("mac_address", Without("the cluster chooses the addresses")),
    ("priority", Without("containers reach the outside through their node")),
];

/// In `services.NAME.configs` and `secrets`.
pub(super) const FILE_USE: &[Key] =
    &[("gid", Same), ("mode", Same), ("source", Same), ("target", Same), ("uid", Same)];

/// In `networks.NAME`.
pub(super) const NETWORK: &[Key] = &[
    ("attachable", Without("containers can join every network")),
    ("driver", Differs("`bridge` and `overlay` are the same; others are refused")),
    ("driver_opts", Without("the driver has no options, and always encrypts")),
    ("enable_ipv4", Differs("`false` is refused")),
    (
        "enable_ipv6",
        Differs(
            "IPv6 works inside the network and at published ports; the outside is reached with IPv4",
        ),
    ),
    ("external", Same),
    ("internal", Same),
    ("ipam", Differs("only the first `subnet` has an effect")),
    ("labels", Same),
    ("name", Same),
];

/// In `volumes.NAME`.
pub(super) const VOLUME: &[Key] = &[
    ("driver", Differs("only `local`")),
    (
        "driver_opts",
        Differs("only those that mount a directory of the node (`type: none`, `o: bind`)"),
    ),
    ("external", Same),
    ("labels", Same),
    ("name", Same),
];

/// In `configs.NAME` and `secrets.NAME`.
pub(super) const OBJECT: &[Key] = &[
    ("content", Same),
    ("driver", Refused("the cluster itself stores secrets")),
    ("driver_opts", Refused("the cluster itself stores secrets")),
    ("environment", Same),
    ("external", Same),
    ("file", Same),
    ("labels", Same),
    ("name", Same),
    ("template_driver", Differs("only configs can be templates, and the only driver is `golang`")),
];

#[cfg(test)]
mod tests {
    use std::{env, fs};

    use super::*;

    /// The tables by the path of their keys.
    const TABLES: [(&str, &[Key]); 22] = [
        ("", FILE),
        ("services.*.", SERVICE),
        ("services.*.build.", BUILD),
        ("services.*.configs.", FILE_USE),
        ("services.*.deploy.", DEPLOY),
        ("services.*.deploy.placement.", PLACEMENT),
        ("services.*.deploy.resources.", RESOURCES),
        ("services.*.deploy.resources.limits.", LIMITS),
        ("services.*.deploy.resources.reservations.", RESERVATIONS),
        ("services.*.deploy.restart_policy.", RESTART),
        ("services.*.deploy.update_config.", UPDATE),
        ("services.*.healthcheck.", HEALTH),
        ("services.*.networks.*.", MEMBERSHIP),
        ("services.*.ports.", PORT),
        ("services.*.volumes.", MOUNT),
        ("services.*.volumes.bind.", BIND),
        ("services.*.volumes.tmpfs.", TMPFS),
        ("services.*.volumes.volume.", VOLUME_USE),
        ("networks.*.", NETWORK),
        ("volumes.*.", VOLUME),
        ("configs.*.", OBJECT),
        ("secrets.*.", OBJECT),
    ];
    /// The command that regenerates the page, and the line in the page that precedes the generated part.
    const HOW: &str = "SWARM_WRITE_DOCS=1 cargo test -p swarm-manifest keys";
    const MARK: &str = "<!-- What follows is made from the program's own list by a test: ";
    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/compose.md");

    /// A table of the keys for which `reason` returns a text.
    fn table(title: &str, about: &str, reason: fn(Effect) -> Option<&'static str>) -> String {
        // Keys with the same reason share a row.
        let mut rows: Vec<(String, &str)> = Vec::new();
        for (path, keys) in TABLES {
            for (name, effect) in keys {
                let Some(reason) = reason(*effect) else { continue };
                match rows.iter_mut().find(|(_, known)| *known == reason) {
                    Some((row, _)) => *row += &format!(", `{path}{name}`"),
                    None => rows.push((format!("`{path}{name}`"), reason)),
                }
            }
        }
        let row = |(keys, reason)| format!("| {keys} | {reason} |\n");
        let rows: String = rows.into_iter().map(row).collect();
        format!("\n### {title}\n{about}\n\n| key | |\n|---|---|\n{rows}")
    }

    fn page() -> String {
        let mut text = String::new();
        text += &table("Different", "These keys have another effect than in Docker.", |effect| {
            match effect {
                Differs(reason) => Some(reason),
                Same | Without(_) | Refused(_) => None,
            }
        });
        text += &table("Without effect", "These keys cause a warning.", |effect| match effect {
            Without(reason) => Some(reason),
            Same | Differs(_) | Refused(_) => None,
        });
        text + &table(
            "Refused",
            "A file with one of these keys is refused, because it would do something else without the key.",
            |effect| match effect {
                Refused(reason) => Some(reason),
                Same | Differs(_) | Without(_) => None,
            },
        )
    }

    #[test]
    fn the_page_lists_the_keys_that_differ() {
        let (made, mark) = (page(), format!("{MARK}{HOW} -->\n"));
        let page = fs::read_to_string(PAGE).expect("the page exists");
        let (before, list) = page.split_once(&mark).expect("the page has the mark");
        if env::var_os("SWARM_WRITE_DOCS").is_some() {
            fs::write(PAGE, format!("{before}{mark}{made}")).expect("the page can be written");
            return;
        }
        assert!(made == list, "docs/compose.md is older than the list of keys: run {HOW}");
    }

    #[test]
    fn keys_are_sorted_and_unique() {
        for (path, keys) in TABLES {
            assert!(keys.windows(2).all(|pair| pair[0].0 < pair[1].0), "{path}");
        }
    }
}
