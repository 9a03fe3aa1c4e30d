//! Translates the `deploy` section of a Compose service, and the older keys with the same purpose: number of
//! tasks, resources, placement, restarts and updates.

use std::collections::BTreeMap;

use swarm_model::placement::{Constraint, Placement, Preference};
use swarm_model::resources::{Limits, ResourceRequirements, Resources};
use swarm_model::restart::{RestartCondition, RestartPolicy};
use swarm_model::service::ServiceMode;
use swarm_model::units::{Bytes, MilliCpu};
use swarm_model::update::UpdatePolicy;

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};
use super::keys::{LIMITS, PLACEMENT, RESERVATIONS, RESOURCES, RESTART, UPDATE};
use super::section::Section;
use crate::quantity;

/// The kernel's default for `cpu_period`, in microseconds.
const CPU_PERIOD: u64 = 100_000;

/// Maps Docker's platform names to the CPU architectures that nodes report.
const PROCESSORS: [(&str, &str); 6] = [
    ("amd64", "x86_64"),
    ("x86_64", "x86_64"),
    ("arm64", "aarch64"),
    ("aarch64", "aarch64"),
    ("arm/v7", "armv7l"),
    ("arm/v6", "armv6l"),
];

/// The mode of a service, with its number of tasks. `is_awaited` tells whether other services wait for this
/// service to complete.
pub(super) fn mode(
    service: &Section<'_>,
    deploy: &Section<'_>,
    is_awaited: bool,
    notes: &mut Notes,
) -> ServiceMode {
    let scale = service.number("scale", notes);
    let replicas = deploy.number("replicas", notes).or(scale).unwrap_or(1);
    let job = ServiceMode::ReplicatedJob { completions: replicas, max_concurrent: 0 };
    let mode = deploy.parsed("mode", notes, |text| match text {
        "replicated" | "" if is_awaited => Ok(job),
        "replicated" | "" => Ok(ServiceMode::Replicated { replicas }),
        "global" if is_awaited => Ok(ServiceMode::GlobalJob {}),
        "global" => Ok(ServiceMode::Global {}),
        "replicated-job" => Ok(job),
        "global-job" => Ok(ServiceMode::GlobalJob {}),
        other => {
            Err(format!("{other} is not one of replicated, global, replicated-job, global-job"))
        }
    });
    mode.unwrap_or(if is_awaited { job } else { ServiceMode::Replicated { replicas } })
}

/// Reservations and limits.
#[expect(clippy::needless_update, reason = "new fields keep their defaults")]
pub(super) fn resources(
    service: &Section<'_>,
    deploy: &Section<'_>,
    notes: &mut Notes,
) -> ResourceRequirements {
    let resources = deploy.section("resources", RESOURCES, notes);
    let most = resources.section("limits", LIMITS, notes);
    let least = resources.section("reservations", RESERVATIONS, notes);
    let cpus = |section: &Section<'_>, notes: &mut Notes| {
        section.parsed("cpus", notes, quantity::cpus).filter(|cpus| cpus.0 > 0)
    };
    let memory = |section: &Section<'_>, key: &str, notes: &mut Notes| {
        section.parsed(key, notes, quantity::bytes).filter(|memory| memory.0 > 0)
    };
    let count = |section: &Section<'_>, key: &str, notes: &mut Notes| {
        let number = section.number::<i64>(key, notes)?;
        u64::try_from(number).ok().filter(|number| *number > 0)
    };
    let cpu = cpus(&most, notes).or_else(|| cpus(service, notes));
    let period = count(service, "cpu_period", notes).unwrap_or(CPU_PERIOD);
    let quota = count(service, "cpu_quota", notes);
    if cpu.is_some() && quota.is_some() {
        notes.warn(service.place_of("cpu_quota"), "cpu_quota has no effect: cpus sets the limit");
    }
    let limits = Limits {
        cpu: cpu.or(quota.map(|quota| MilliCpu(quota.saturating_mul(1000).div_ceil(period)))),
        memory: memory(&most, "memory", notes).or_else(|| memory(service, "mem_limit", notes)),
        pids: count(&most, "pids", notes).or_else(|| count(service, "pids_limit", notes)),
        ..Limits::default()
    };
    let reserved = memory(&least, "memory", notes);
    let reserved = reserved.or_else(|| memory(service, "mem_reservation", notes));
    let reservations = Resources {
        cpu: cpus(&least, notes).unwrap_or(MilliCpu(0)),
        memory: reserved.unwrap_or(Bytes(0)),
        generic: least
            .read("generic_resources", notes, |item, _| generic(item))
            .unwrap_or_default(),
    };
    ResourceRequirements { reservations, limits }
}

/// Generic resources, by kind.
fn generic(item: &Item) -> Result<BTreeMap<String, u64>, Fault> {
    let each = |item: &Item| {
        let spec = item.field("discrete_resource_spec").unwrap_or(item);
        let missing = || item.fault("it needs discrete_resource_spec with kind and value");
        let kind = spec.field("kind").ok_or_else(missing)?.text()?;
        Ok((kind.to_owned(), spec.field("value").ok_or_else(missing)?.number()?))
    };
    item.items().iter().map(each).collect()
}

/// Where tasks run.
pub(super) fn placement(
    service: &Section<'_>,
    deploy: &Section<'_>,
    notes: &mut Notes,
) -> Placement {
    let section = deploy.section("placement", PLACEMENT, notes);
    let constraints = section.read("constraints", notes, |item, _| {
        let each = |item: &Item| item.parsed(|text| text.parse().map_err(|it| format!("{it}")));
        item.items().iter().map(each).collect::<Result<Vec<Constraint>, _>>()
    });
    let mut constraints = constraints.unwrap_or_default();
    constraints.extend(service.parsed("platform", notes, processor).flatten());
    let preferences = section.read("preferences", notes, |item, _| {
        let each = |item: &Item| match &item.value {
            Value::Fields(_) => {
                let spread = item.field("spread").ok_or_else(|| item.fault("spread is missing"))?;
                spread.parsed(|text| format!("spread={text}").parse().map_err(|it| format!("{it}")))
            }
            _ => item.parsed(|text| text.parse().map_err(|it| format!("{it}"))),
        };
        item.items().iter().map(each).collect::<Result<Vec<Preference>, _>>()
    });
    Placement {
        constraints,
        preferences: preferences.unwrap_or_default(),
        max_replicas_per_node: section.number("max_replicas_per_node", notes).unwrap_or_default(),
        ..Placement::default()
    }
}

/// The constraint that selects nodes with the CPU architecture of a platform like `linux/amd64`.
fn processor(platform: &str) -> Result<Option<Constraint>, String> {
    let name = platform.strip_prefix("linux/").unwrap_or(platform);
    let name = name.strip_suffix("/v8").unwrap_or(name);
    if matches!(name, "" | "linux") {
        return Ok(None);
    }
    let known = PROCESSORS.iter().find(|(known, _)| *known == name);
    let (_, processor) =
        known.ok_or_else(|| format!("{platform} is not a supported node platform"))?;
    format!("node.platform.arch=={processor}").parse().map(Some).map_err(|error| format!("{error}"))
}

/// Whether and when tasks are restarted after they exit. `deploy.restart_policy` takes precedence over `restart`.
pub(super) fn restart(
    service: &Section<'_>,
    deploy: &Section<'_>,
    notes: &mut Notes,
) -> RestartPolicy {
    let section = deploy.section("restart_policy", RESTART, notes);
    if section.is_empty() {
        return service.parsed("restart", notes, simple_restart).unwrap_or_default();
    }
    RestartPolicy {
        condition: section.parsed("condition", notes, condition).unwrap_or_default(),
        delay_ms: section.millis("delay", notes),
        max_attempts: section.number("max_attempts", notes).filter(|number| *number > 0),
        window_ms: section.millis("window", notes).filter(|span| *span > 0),
        ..RestartPolicy::default()
    }
}

/// Reads a condition of `deploy.restart_policy`. Also accepts `always` and `unless-stopped`: they belong to the
/// `restart` key, but many files use them here.
fn condition(text: &str) -> Result<RestartCondition, String> {
    match text {
        "always" | "unless-stopped" => Ok(RestartCondition::Any),
        text => text.parse().map_err(|error| format!("{error}")),
    }
}

/// Reads `no`, `always`, `unless-stopped` or `on-failure[:NUMBER]`.
fn simple_restart(text: &str) -> Result<RestartPolicy, String> {
    let (word, number) = text.split_once(':').unwrap_or((text, ""));
    let condition = match (word, number) {
        // An unquoted `no` may have been parsed as a bool and written back as `false`.
        ("no" | "false" | "none", "") => RestartCondition::None,
        ("" | "always" | "unless-stopped", "") => RestartCondition::Any,
        ("on-failure", _) => RestartCondition::OnFailure,
        _ => {
            return Err(format!(
                "{text} is not one of no, always, unless-stopped, on-failure:NUMBER"
            ));
        }
    };
    let max_attempts = match number {
        "" | "0" => None,
        number => Some(number.parse().map_err(|_text| format!("{number} is not a number"))?),
    };
    Ok(RestartPolicy { condition, max_attempts, ..RestartPolicy::default() })
}

/// Reads the update or rollback policy under `key`.
pub(super) fn update(deploy: &Section<'_>, key: &str, notes: &mut Notes) -> UpdatePolicy {
    let (section, default) = (deploy.section(key, UPDATE, notes), UpdatePolicy::default());
    UpdatePolicy {
        parallelism: section.number("parallelism", notes).unwrap_or(default.parallelism),
        delay_ms: section.millis("delay", notes).unwrap_or(default.delay_ms),
        monitor_ms: section.millis("monitor", notes).unwrap_or(default.monitor_ms),
        failure_action: section.parsed("failure_action", notes, str::parse),
        max_failure_permille: section
            .parsed("max_failure_ratio", notes, permille)
            .unwrap_or(default.max_failure_permille),
        order: section.parsed("order", notes, str::parse),
        ..default
    }
}

/// Parses a ratio like `0.1` into thousandths.
fn permille(text: &str) -> Result<u16, String> {
    let share = quantity::cpus(text).map(|share| share.0);
    let share =
        share.ok().filter(|share| *share <= 1000).and_then(|share| u16::try_from(share).ok());
    share.ok_or_else(|| format!("{text} is not a ratio from 0 to 1"))
}
