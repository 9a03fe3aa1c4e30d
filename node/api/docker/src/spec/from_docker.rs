//! Applies a spec in Docker's form to the native spec of a service. In this file, `shown` is the current spec in
//! Docker's form, and `wanted` is the spec that the client sent.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_manifest::docker::logging::{NO_DRIVERS, NO_OPTIONS, logging};
use swarm_model::container::{ContainerSpec, Network};
use swarm_model::endpoint::EndpointMode;
use swarm_model::id::ObjectId;
use swarm_model::ingress;
use swarm_model::labels::Labelled as _;
use swarm_model::name::Name;
use swarm_model::placement::{Constraint, Preference as Goal};
use swarm_model::port;
use swarm_model::resources::ResourceRequirements;
use swarm_model::restart::RestartCondition;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};
use swarm_model::service::{self, ServiceMode};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::{Bytes, MilliCpu};
use swarm_model::update::{FailureAction, Order, UpdatePolicy};

use super::container;
use super::merge::merge_list;
use super::types::{
    Attachment, Driver, Mode, Placement, Port, Replicated, ReplicatedJob, Resources, RestartPolicy,
    ServiceSpec, TaskSpec, UpdateConfig,
};
use super::units::{milli_cpus, millis, non_empty};
use crate::error::Error;
use crate::version::Version;

/// The id and the name of each network, keyed by the reference that the client used.
pub(crate) type Networks = BTreeMap<String, (ObjectId, String)>;

/// A client that changes a service.
#[derive(Debug)]
pub(crate) struct Client {
    /// The client's API version.
    pub(crate) version: Version,
    /// The networks that the request names.
    pub(crate) networks: Networks,
    /// Warnings about settings that are ignored or changed.
    pub(crate) warnings: Vec<String>,
}

fn invalid(error: impl ToString) -> Error {
    Error::invalid(error.to_string())
}

/// A service with Docker's defaults, before a client's settings.
///
/// # Errors
/// When the name is invalid.
pub(crate) fn empty(name: &str) -> Result<service::ServiceSpec, Error> {
    let container = ContainerSpec { new_privileges: true, ..ContainerSpec::default() };
    let runtime = RuntimeSpec::Container(Box::new(container));
    let mut template = TaskTemplate { runtime, ..TaskTemplate::default() };
    template.isolate();
    let mode = ServiceMode::Replicated { replicas: 1 };
    Ok(service::ServiceSpec::new(name.parse().map_err(invalid)?, mode, template))
}

/// The networks that a spec names, except `host` and `none`.
pub(crate) fn targets(spec: &ServiceSpec) -> Vec<String> {
    let all = spec.networks.iter().chain(&spec.task_template.networks);
    let all = all.map(|network| network.target.clone());
    all.filter(|target| !["host", "none"].contains(&target.as_str())).collect()
}

/// The spec after a client's changes.
///
/// # Errors
/// When a value is invalid or unsupported.
pub(crate) fn changed(
    before: &service::ServiceSpec,
    wanted: ServiceSpec,
    client: &mut Client,
) -> Result<service::ServiceSpec, Error> {
    let shown = ServiceSpec::of(before);
    let mut spec = before.clone();
    let has_action = wanted.update_config.as_ref().is_some_and(|it| !it.failure_action.is_empty());
    if wanted.name != shown.name {
        spec.name = wanted.name.parse().map_err(invalid)?;
    }
    spec.set_labels(wanted.labels);
    if wanted.mode != shown.mode {
        spec.mode = mode(&wanted.mode, before.mode);
    }
    if spec.mode.is_job() {
        if wanted.update_config.is_some() || wanted.rollback_config.is_some() {
            let reason = "jobs have no rolling updates: leave UpdateConfig and RollbackConfig out";
            return Err(Error::invalid(reason));
        }
    } else {
        let policies = [
            (&mut spec.update, shown.update_config, wanted.update_config),
            (&mut spec.rollback, shown.rollback_config, wanted.rollback_config),
        ];
        for (policy, shown, wanted) in policies {
            *policy = update(*policy, &shown.unwrap_or_default(), &wanted.unwrap_or_default())?;
        }
    }
    if wanted.endpoint_spec.mode != shown.endpoint_spec.mode {
        let mode = non_empty(&wanted.endpoint_spec.mode).map(|it| it.parse::<EndpointMode>());
        spec.endpoint.mode = mode.transpose().map_err(invalid)?.unwrap_or_default();
    }
    if wanted.endpoint_spec.ports != shown.endpoint_spec.ports {
        let current = (&shown.endpoint_spec.ports[..], &before.task_template.ports[..]);
        spec.task_template.ports = merge_list(current, &wanted.endpoint_spec.ports, published)?;
        spec.task_template.prune_listen_addresses();
    }
    let mut template = wanted.task_template;
    template.networks.extend(wanted.networks);
    change_template(&mut spec.task_template, shown.task_template, template, client)?;
    if !has_action && !spec.mode.is_job() {
        // This is Docker's default. Docker's client exits with 1 after a pause, but with 0 after a rollback.
        spec.update.failure_action = Some(FailureAction::Pause);
    }
    Ok(spec)
}

fn mode(wanted: &Mode, before: ServiceMode) -> ServiceMode {
    match wanted {
        Mode { replicated: Some(Replicated { replicas }), .. } => {
            ServiceMode::Replicated { replicas: replicas.unwrap_or(1) }
        }
        Mode { global: Some(_), .. } => ServiceMode::Global {},
        Mode { replicated_job: Some(job), .. } => {
            let ReplicatedJob { max_concurrent, total_completions } = job;
            let completions = total_completions.or(*max_concurrent).unwrap_or(1);
            let max_concurrent = max_concurrent.unwrap_or(1);
            ServiceMode::ReplicatedJob { completions, max_concurrent }
        }
        Mode { global_job: Some(_), .. } => ServiceMode::GlobalJob {},
        Mode { .. } => before,
    }
}

/// Translates an update or rollback policy. An empty failure action or order selects the default.
fn update(
    before: UpdatePolicy,
    shown: &UpdateConfig,
    wanted: &UpdateConfig,
) -> Result<UpdatePolicy, Error> {
    let mut policy = UpdatePolicy { parallelism: wanted.parallelism, ..before };
    if wanted.delay != shown.delay {
        policy.delay_ms = millis(wanted.delay);
    }
    if wanted.monitor != shown.monitor {
        let monitor = Some(millis(wanted.monitor)).filter(|monitor| *monitor > 0);
        policy.monitor_ms = monitor.unwrap_or(UpdatePolicy::default().monitor_ms);
    }
    if wanted.failure_action != shown.failure_action {
        let action = non_empty(&wanted.failure_action).map(|it| it.parse::<FailureAction>());
        let action = action.transpose();
        policy.failure_action = action.map_err(invalid)?;
    }
    if wanted.order != shown.order {
        let order = non_empty(&wanted.order).map(|it| it.parse::<Order>()).transpose();
        policy.order = order.map_err(invalid)?;
    }
    if (wanted.max_failure_ratio - shown.max_failure_ratio).abs() > f64::EPSILON {
        let ratio = (wanted.max_failure_ratio * 1000.0).round();
        let permille = (0..=1000_u16).find(|permille| f64::from(*permille) >= ratio);
        let refused = || Error::invalid("MaxFailureRatio must be from 0 to 1");
        policy.max_failure_permille = permille.filter(|_| ratio >= 0.0).ok_or_else(refused)?;
    }
    Ok(policy)
}

/// Translates a published port.
fn published(wanted: &Port) -> Result<port::Port, Error> {
    let protocol = non_empty(&wanted.protocol).unwrap_or_else(|| "tcp".to_owned());
    let mode = non_empty(&wanted.publish_mode).unwrap_or_else(|| "ingress".to_owned());
    serde_json::from_value::<port::Port>(json!({
        "Protocol": protocol,
        "TargetPort": wanted.target_port,
        "PublishedPort": wanted.published_port,
        "PublishMode": mode,
    }))
    .map_err(invalid)
}

fn change_template(
    template: &mut TaskTemplate,
    shown: TaskSpec,
    wanted: TaskSpec,
    client: &mut Client,
) -> Result<(), Error> {
    if !matches!(&*wanted.runtime, "" | "container") {
        return Err(Error::unsupported(&format!("runtime {}", wanted.runtime), ": use container"));
    }
    let (version, warnings) = (client.version, &mut client.warnings);
    container::change(template, &shown.container_spec, wanted.container_spec, version, warnings)?;
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        let Driver { name, options } = wanted.log_driver.unwrap_or_default();
        let found = logging(&name, &options).map_err(Error::invalid)?;
        let ignored = found.ignored.iter().map(|it| (format!(".Options.{it}"), NO_OPTIONS));
        for (field, why) in ignored.chain(found.is_remote.then(|| (String::new(), NO_DRIVERS))) {
            warnings.push(format!("TaskTemplate.LogDriver{field} has no effect: {why}"));
        }
        container.log = found.rotation;
    }
    if wanted.networks != shown.networks {
        join(template, &wanted.networks, &client.networks, warnings)?;
    }
    // The kernel parameters of the node's network cannot be set.
    let sysctls = template.runtime.container().map(|it| &it.sysctls);
    if sysctls.is_some_and(|it| it.keys().any(|name| name.starts_with("net."))) {
        template.isolate();
    }
    if wanted.resources != shown.resources {
        change_resources(&mut template.resources, &shown.resources, &wanted.resources);
    }
    if wanted.restart_policy != shown.restart_policy {
        let RestartPolicy { condition, delay, max_attempts, window } = wanted.restart_policy;
        let condition = non_empty(&condition).map(|it| it.parse::<RestartCondition>()).transpose();
        let condition = condition.map_err(invalid)?;
        let policy = &mut template.restart_policy;
        policy.condition = condition.unwrap_or_default();
        policy.delay_ms = delay.map(millis);
        policy.max_attempts = max_attempts.filter(|most| *most > 0);
        policy.window_ms = window.map(millis).filter(|window| *window > 0);
    }
    place(template, &shown.placement, &wanted.placement, &mut client.warnings)?;
    template.force_update = wanted.force_update;
    Ok(())
}

/// Attaches the tasks to cluster networks, to the host network, or to none. Without any, the tasks are isolated.
fn join(
    template: &mut TaskTemplate,
    wanted: &[Attachment],
    networks: &Networks,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let own = match wanted {
        [one] if one.target == "host" => Some(Network::Host),
        [one] if one.target == "none" => Some(Network::None),
        _ => None,
    };
    let mut joined = Vec::new();
    for Attachment { target, aliases } in wanted.iter().filter(|_| own.is_none()) {
        let known = networks.get(target);
        let unknown = || Error::not_found(format!("network {target} not found"));
        let (network, name) = known.cloned().ok_or_else(unknown)?;
        let valid = |alias: &String| {
            let warn = |why| warnings.push(format!("the alias {alias} has no effect: {why}"));
            alias.parse::<Name>().map_err(warn).ok()
        };
        let aliases = aliases.iter().filter_map(valid).collect();
        // Docker's form has no field for a chosen address, so the service keeps its current address.
        let before = template.runtime.program().networks.iter().find(|it| it.network == network);
        let address = before.and_then(|it| it.address);
        joined.push(NetworkReference { network, name, aliases, address });
    }
    if wanted.is_empty() {
        joined.push(ingress::reference());
    }
    match &mut template.runtime {
        RuntimeSpec::Process(program) => program.networks = joined,
        RuntimeSpec::Container(container) => {
            container.network = own;
            container.program.networks = joined;
        }
    }
    Ok(())
}

fn change_resources(current: &mut ResourceRequirements, shown: &Resources, wanted: &Resources) {
    let (limits, reservations) = (&wanted.limits, &wanted.reservations);
    if limits.nano_cpus != shown.limits.nano_cpus {
        let cpu = MilliCpu(milli_cpus(limits.nano_cpus));
        current.limits.cpu = (cpu.0 > 0).then_some(cpu);
    }
    current.limits.memory = (limits.memory_bytes > 0).then_some(Bytes(limits.memory_bytes));
    current.limits.pids = u64::try_from(limits.pids).ok().filter(|pids| *pids > 0);
    if reservations.nano_cpus != shown.reservations.nano_cpus {
        current.reservations.cpu = MilliCpu(milli_cpus(reservations.nano_cpus));
    }
    current.reservations.memory = Bytes(reservations.memory_bytes);
    let generic = reservations.generic_resources.iter().flat_map(|it| &it.discrete_resource_spec);
    current.reservations.generic = generic.map(|it| (it.kind.clone(), it.value)).collect();
}

/// Applies the placement. The service keeps its preferences other than `spread`, because Docker's form cannot
/// express them.
fn place(
    template: &mut TaskTemplate,
    shown: &Placement,
    wanted: &Placement,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let placement = &mut template.placement;
    let parse = |rule: &String| rule.parse::<Constraint>().map_err(invalid);
    let current = (&shown.constraints[..], &placement.constraints[..]);
    placement.constraints = merge_list(current, &wanted.constraints, parse)?;
    if wanted.preferences != shown.preferences {
        let mut goals = Vec::new();
        for by in wanted.preferences.iter().map(|goal| &goal.spread.spread_descriptor) {
            // Docker accepts any descriptor, and ignores descriptors that do not name a label.
            match format!("spread={by}").parse::<Goal>() {
                Ok(goal) => goals.push(goal),
                Err(why) => {
                    warnings.push(format!("the preference spread={by} has no effect: {why}"))
                }
            }
        }
        let others = placement.preferences.iter().filter(|goal| !matches!(goal, Goal::Spread(_)));
        goals.extend(others.cloned());
        placement.preferences = goals;
    }
    placement.max_replicas_per_node = wanted.max_replicas;
    Ok(())
}
