//! The parts of a service's spec in Docker's form, for requests and answers.
//!
//! Fields that are not listed here have no effect, and cause a warning if they are set. Durations are in
//! nanoseconds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::config::Data;

/// Whether a field is omitted from responses. Docker omits zero values, and some clients compare whole objects.
fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A service.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ServiceSpec {
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) task_template: TaskSpec,
    pub(crate) mode: Mode,
    /// `None` for jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) update_config: Option<UpdateConfig>,
    /// `None` for jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rollback_config: Option<UpdateConfig>,
    /// Older API versions have the networks here instead of in the task template.
    #[serde(skip_serializing)]
    pub(crate) networks: Vec<Attachment>,
    pub(crate) endpoint_spec: EndpointSpec,
}

/// The mode of a service, which determines the number of its tasks. One of the fields is set.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Mode {
    #[serde(alias = "replicated", skip_serializing_if = "Option::is_none")]
    pub(crate) replicated: Option<Replicated>,
    #[serde(alias = "global", skip_serializing_if = "Option::is_none")]
    pub(crate) global: Option<Empty>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replicated_job: Option<ReplicatedJob>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) global_job: Option<Empty>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Replicated {
    pub(crate) replicas: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ReplicatedJob {
    pub(crate) max_concurrent: Option<u32>,
    pub(crate) total_completions: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Empty {}

/// The rules of updates or rollbacks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct UpdateConfig {
    pub(crate) parallelism: u32,
    pub(crate) delay: i64,
    pub(crate) failure_action: String,
    pub(crate) monitor: i64,
    pub(crate) max_failure_ratio: f64,
    pub(crate) order: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct EndpointSpec {
    pub(crate) mode: String,
    pub(crate) ports: Vec<Port>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Port {
    /// Ignored without a warning.
    #[serde(skip_serializing)]
    pub(crate) name: String,
    pub(crate) protocol: String,
    pub(crate) target_port: u16,
    pub(crate) published_port: u16,
    pub(crate) publish_mode: String,
}

/// A network that the tasks are in.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Attachment {
    /// The network's id or name.
    pub(crate) target: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) aliases: Vec<String>,
}

/// The template of the tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct TaskSpec {
    pub(crate) container_spec: ContainerSpec,
    pub(crate) resources: Resources,
    pub(crate) restart_policy: RestartPolicy,
    pub(crate) placement: Placement,
    pub(crate) networks: Vec<Attachment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_driver: Option<Driver>,
    pub(crate) force_update: u64,
    pub(crate) runtime: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Resources {
    pub(crate) limits: Limits,
    pub(crate) reservations: Reservations,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Limits {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_zero")]
    pub(crate) nano_cpus: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) memory_bytes: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) pids: i64,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Reservations {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_zero")]
    pub(crate) nano_cpus: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) memory_bytes: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) generic_resources: Vec<GenericResource>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct GenericResource {
    pub(crate) discrete_resource_spec: Option<DiscreteResource>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct DiscreteResource {
    pub(crate) kind: String,
    pub(crate) value: u64,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct RestartPolicy {
    pub(crate) condition: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delay: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) window: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Placement {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) constraints: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) preferences: Vec<Preference>,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) max_replicas: u32,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Preference {
    pub(crate) spread: Spread,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Spread {
    pub(crate) spread_descriptor: String,
}

/// The program of the tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ContainerSpec {
    pub(crate) image: String,
    pub(crate) labels: BTreeMap<String, String>,
    /// Replaces the entrypoint of the image.
    pub(crate) command: Vec<String>,
    pub(crate) args: Vec<String>,
    pub(crate) hostname: String,
    pub(crate) env: Vec<String>,
    pub(crate) dir: String,
    pub(crate) user: String,
    pub(crate) groups: Vec<String>,
    pub(crate) privileges: Privileges,
    pub(crate) init: bool,
    pub(crate) stop_signal: String,
    #[serde(rename = "TTY")]
    pub(crate) tty: bool,
    pub(crate) read_only: bool,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) healthcheck: Option<Healthcheck>,
    /// Lines like `10.0.0.1 db`.
    pub(crate) hosts: Vec<String>,
    #[serde(rename = "DNSConfig")]
    pub(crate) dns_config: DnsConfig,
    pub(crate) secrets: Vec<SecretFile>,
    pub(crate) configs: Vec<ConfigFile>,
    pub(crate) sysctls: BTreeMap<String, String>,
    pub(crate) capability_add: Vec<String>,
    pub(crate) capability_drop: Vec<String>,
    pub(crate) ulimits: Vec<Ulimit>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Privileges {
    pub(crate) no_new_privileges: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seccomp: Option<Seccomp>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Seccomp {
    pub(crate) mode: String,
    #[serde(skip_serializing_if = "Data::is_empty")]
    pub(crate) profile: Data,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Healthcheck {
    pub(crate) test: Vec<String>,
    pub(crate) interval: i64,
    pub(crate) timeout: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) start_period: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) start_interval: i64,
    pub(crate) retries: u32,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct DnsConfig {
    pub(crate) nameservers: Vec<String>,
    pub(crate) search: Vec<String>,
    pub(crate) options: Vec<String>,
}

/// The file of a secret or config.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct File {
    pub(crate) name: String,
    #[serde(rename = "UID")]
    pub(crate) uid: String,
    #[serde(rename = "GID")]
    pub(crate) gid: String,
    pub(crate) mode: u32,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct SecretFile {
    pub(crate) file: File,
    #[serde(rename = "SecretID")]
    pub(crate) id: String,
    #[serde(rename = "SecretName")]
    pub(crate) name: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ConfigFile {
    pub(crate) file: File,
    #[serde(rename = "ConfigID")]
    pub(crate) id: String,
    #[serde(rename = "ConfigName")]
    pub(crate) name: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Ulimit {
    pub(crate) name: String,
    pub(crate) hard: i64,
    pub(crate) soft: i64,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Mount {
    /// `bind`, `volume` or `tmpfs`.
    #[serde(rename = "Type")]
    pub(crate) kind: String,
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) read_only: bool,
    /// Ignored without a warning: it only matters on macOS.
    #[serde(skip_serializing)]
    pub(crate) consistency: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bind_options: Option<BindOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) volume_options: Option<VolumeOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tmpfs_options: Option<TmpfsOptions>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct BindOptions {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) propagation: String,
    pub(crate) create_mountpoint: bool,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct VolumeOptions {
    pub(crate) no_copy: bool,
    pub(crate) labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) subpath: String,
    pub(crate) driver_config: Driver,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Driver {
    pub(crate) name: String,
    pub(crate) options: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct TmpfsOptions {
    pub(crate) size_bytes: u64,
    pub(crate) mode: u32,
}
