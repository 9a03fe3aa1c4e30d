//! Translates a native spec into Docker's form.

use swarm_model::container::{ContainerSpec as Container, Network, Seccomp as Filter};
use swarm_model::endpoint::EndpointMode;
use swarm_model::ingress::INGRESS;
use swarm_model::labels::Labelled as _;
use swarm_model::placement::Preference as Goal;
use swarm_model::port;
use swarm_model::probe::{Check, ProbeTiming};
use swarm_model::resources::ResourceRequirements;
use swarm_model::restart;
use swarm_model::runtime::{NetworkReference, Program, RuntimeSpec, Signal};
use swarm_model::service::{self, ServiceMode};
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::{plain, written};
use swarm_model::update::{FailureAction, UpdatePolicy};

use super::mounts;
use super::types::{
    Attachment, ConfigFile, ContainerSpec, DiscreteResource, DnsConfig, Empty, EndpointSpec, File,
    GenericResource, Healthcheck, Limits, Mode, Placement, Port, Preference, Privileges,
    Replicated, ReplicatedJob, Reservations, Resources, RestartPolicy, Seccomp, SecretFile,
    ServiceSpec, Spread, TaskSpec, Ulimit, UpdateConfig,
};
use super::units::{nano_cpus, nanos};

impl ServiceSpec {
    /// Docker's form of a spec.
    pub(crate) fn of(spec: &service::ServiceSpec) -> Self {
        let is_job = spec.mode.is_job();
        let update = |policy, action| (!is_job).then(|| UpdateConfig::of(policy, action));
        Self {
            name: spec.name.to_string(),
            labels: spec.all_labels().into_owned(),
            task_template: template(&spec.task_template),
            mode: mode(spec.mode),
            update_config: update(&spec.update, FailureAction::Rollback),
            rollback_config: update(&spec.rollback, FailureAction::Pause),
            networks: Vec::new(),
            endpoint_spec: EndpointSpec {
                mode: match spec.endpoint.mode {
                    EndpointMode::Vip => "vip".to_owned(),
                    EndpointMode::Dnsrr => "dnsrr".to_owned(),
                },
                ports: endpoint_ports(&spec.task_template.ports),
            },
        }
    }
}

impl UpdateConfig {
    /// Docker's form of a policy. `action` is the default failure action. The order is empty unless the service
    /// has chosen one, so that a client that sends the policy back does not choose an order.
    pub(super) fn of(policy: &UpdatePolicy, action: FailureAction) -> Self {
        Self {
            parallelism: policy.parallelism,
            delay: nanos(policy.delay_ms),
            failure_action: policy.failure_action.unwrap_or(action).to_string(),
            monitor: nanos(policy.monitor_ms),
            max_failure_ratio: f64::from(policy.max_failure_permille) / 1000.0,
            order: policy.order.map(|order| order.to_string()).unwrap_or_default(),
        }
    }
}

/// The values of fields that a client omits. `failure_action` and `order` are empty, so that the
/// translation can tell that the client has not chosen them.
impl Default for UpdateConfig {
    fn default() -> Self {
        let default = Self::of(&UpdatePolicy::default(), FailureAction::Rollback);
        Self { failure_action: String::new(), ..default }
    }
}

fn mode(mode: ServiceMode) -> Mode {
    match mode {
        ServiceMode::Replicated { replicas } => {
            Mode { replicated: Some(Replicated { replicas: Some(replicas) }), ..Mode::default() }
        }
        ServiceMode::Global {} => Mode { global: Some(Empty {}), ..Mode::default() },
        ServiceMode::ReplicatedJob { completions, max_concurrent } => {
            // A `max_concurrent` of 0 means no limit, which Docker cannot express.
            let most = if max_concurrent == 0 { completions } else { max_concurrent };
            let job =
                ReplicatedJob { max_concurrent: Some(most), total_completions: Some(completions) };
            Mode { replicated_job: Some(job), ..Mode::default() }
        }
        ServiceMode::GlobalJob {} => Mode { global_job: Some(Empty {}), ..Mode::default() },
    }
}

/// Docker's form of published ports. The fields have the same meaning in both APIs.
pub(crate) fn endpoint_ports(ports: &[port::Port]) -> Vec<Port> {
    let shown = |port: &port::Port| Port {
        name: String::new(),
        protocol: port.protocol.to_string(),
        target_port: port.target,
        published_port: port.published,
        publish_mode: match port.mode {
            port::PublishMode::Host => "host".to_owned(),
            port::PublishMode::Ingress => "ingress".to_owned(),
        },
    };
    ports.iter().map(shown).collect()
}

fn log_driver(rotation: swarm_model::container::LogRotation) -> super::types::Driver {
    let options = [("max-size", rotation.file_size.0), ("max-file", rotation.files.into())];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_string()));
    match rotation.files {
        0 => super::types::Driver { name: "none".to_owned(), ..Default::default() },
        _ => super::types::Driver { name: "json-file".to_owned(), options: options.into() },
    }
}

/// The template of the tasks.
pub(crate) fn template(template: &TaskTemplate) -> TaskSpec {
    let own = template.runtime.container().and_then(|container| container.network);
    TaskSpec {
        container_spec: container(template),
        log_driver: template.runtime.container().and_then(|it| it.log).map(log_driver),
        resources: resources(&template.resources),
        restart_policy: restart_policy(&template.restart_policy),
        placement: Placement {
            constraints: template.placement.constraints.iter().map(ToString::to_string).collect(),
            preferences: template.placement.preferences.iter().filter_map(preference).collect(),
            max_replicas: template.placement.max_replicas_per_node,
        },
        networks: match own {
            Some(Network::Host) => vec![predefined("host")],
            Some(Network::None) => vec![predefined("none")],
            // As in Docker, a spec does not list the network that a service gets by itself.
            None => {
                let networks = template.runtime.program().networks.iter();
                networks.filter(|it| it.name != INGRESS).map(attachment).collect()
            }
        },
        force_update: template.force_update,
        runtime: "container".to_owned(),
    }
}

fn predefined(name: &str) -> Attachment {
    Attachment { target: name.to_owned(), aliases: Vec::new() }
}

fn attachment(network: &NetworkReference) -> Attachment {
    let aliases = network.aliases.iter().map(ToString::to_string).collect();
    Attachment { target: network.network.to_string(), aliases }
}

fn preference(goal: &Goal) -> Option<Preference> {
    match goal {
        Goal::Spread(attribute) => {
            Some(Preference { spread: Spread { spread_descriptor: attribute.to_string() } })
        }
        Goal::Binpack | Goal::Affinity(_) => None,
    }
}

fn resources(resources: &ResourceRequirements) -> Resources {
    let (least, most) = (&resources.reservations, resources.limits);
    let generic = least.generic.iter().map(|(kind, value)| GenericResource {
        discrete_resource_spec: Some(DiscreteResource { kind: kind.clone(), value: *value }),
    });
    Resources {
        limits: Limits {
            nano_cpus: nano_cpus(most.cpu.map_or(0, |cpu| cpu.0)),
            memory_bytes: most.memory.map_or(0, |memory| memory.0),
            pids: most.pids.map_or(0, |pids| i64::try_from(pids).unwrap_or(i64::MAX)),
        },
        reservations: Reservations {
            nano_cpus: nano_cpus(least.cpu.0),
            memory_bytes: least.memory.0,
            generic_resources: generic.collect(),
        },
    }
}

fn restart_policy(policy: &restart::RestartPolicy) -> RestartPolicy {
    RestartPolicy {
        condition: policy.condition.to_string(),
        delay: policy.delay_ms.map(nanos),
        max_attempts: policy.max_attempts,
        window: policy.window_ms.map(nanos),
    }
}

/// The container spec of a task. If the task runs a program directly on the host, `Image` is that program's path.
fn container(template: &TaskTemplate) -> ContainerSpec {
    let program = template.runtime.program();
    let words = |words: &[String]| words.iter().map(|word| plain(word)).collect();
    let stop_signal = template.stop_signal;
    let shown = ContainerSpec {
        image: template.runtime.image(),
        args: words(&program.command),
        hostname: program.hostname.as_deref().map(written).unwrap_or_default(),
        env: program.env.iter().map(|(name, value)| format!("{name}={}", written(value))).collect(),
        dir: program.workdir.clone().unwrap_or_default(),
        user: program.user.clone().unwrap_or_default(),
        groups: program.groups.clone(),
        stop_signal: match stop_signal == Signal::default() {
            true => String::new(),
            false => stop_signal.to_string(),
        },
        mounts: program.mounts.iter().map(mounts::to_docker).collect(),
        stop_grace_period: Some(nanos(template.stop_grace_ms)),
        healthcheck: healthcheck(template),
        secrets: secrets(program),
        configs: configs(program),
        ..ContainerSpec::default()
    };
    match &template.runtime {
        RuntimeSpec::Process(_) => shown,
        RuntimeSpec::Container(container) => isolated(shown, container),
    }
}

/// Adds the settings that only containers have.
fn isolated(shown: ContainerSpec, container: &Container) -> ContainerSpec {
    let none = || Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() };
    let limit = |limit: Option<u64>| limit.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    let ulimits = container.ulimits.iter().map(|(name, own)| Ulimit {
        name: name.clone(),
        hard: limit(own.hard),
        soft: limit(own.soft),
    });
    let dns = container.dns.clone().unwrap_or_default();
    let capability = |name: &String| match name.as_str() {
        "ALL" => name.clone(),
        name => format!("CAP_{name}"),
    };
    let words = |words: &Vec<String>| words.iter().map(|word| plain(word)).collect();
    let of_image = match container.no_healthcheck {
        true => Some(none()),
        false => container.health_timing.map(without_test),
    };
    ContainerSpec {
        image: container.image.clone(),
        labels: container.all_labels().into_owned(),
        command: container.entrypoint.as_ref().map(words).unwrap_or_default(),
        privileges: Privileges {
            no_new_privileges: !container.new_privileges,
            seccomp: container.seccomp.as_ref().map(|filter| match filter {
                Filter::Unconfined {} => {
                    Seccomp { mode: "unconfined".to_owned(), ..Seccomp::default() }
                }
                Filter::Profile(text) => {
                    Seccomp { mode: "custom".to_owned(), profile: text.clone().into_bytes().into() }
                }
            }),
        },
        init: container.init,
        tty: container.tty,
        read_only: container.read_only,
        healthcheck: shown.healthcheck.clone().or(of_image),
        hosts: container.hosts.iter().map(|it| format!("{} {}", it.address, it.name)).collect(),
        dns_config: DnsConfig {
            nameservers: dns.servers.iter().map(ToString::to_string).collect(),
            search: dns.search,
            options: dns.options,
        },
        sysctls: container.sysctls.clone(),
        capability_add: container.capability_add.iter().map(capability).collect(),
        capability_drop: container.capability_drop.iter().map(capability).collect(),
        ulimits: ulimits.collect(),
        ..shown
    }
}

/// The health check for a command probe. Docker cannot express other probes. A setting that the probe inherits
/// from its image is 0, because a client sends back what it was shown.
fn healthcheck(template: &TaskTemplate) -> Option<Healthcheck> {
    let probe = template.health.as_ref()?;
    let Check::Command(command) = &probe.check else { return None };
    let given = template.runtime.container().and_then(|it| it.health_timing);
    let shown = |field: fn(ProbeTiming) -> u64, own: u64| {
        let is_omitted = probe.docker_timing && given.is_some_and(|it| field(it) == 0);
        if is_omitted && own == field(ProbeTiming::DOCKER) { 0 } else { own }
    };
    let words = command.iter().map(|word| plain(word));
    let retries = shown(|it| it.retries.into(), probe.retries.into());
    Some(Healthcheck {
        test: std::iter::once("CMD".to_owned()).chain(words).collect(),
        interval: nanos(shown(|it| it.interval_ms, probe.interval_ms)),
        timeout: nanos(shown(|it| it.timeout_ms, probe.timeout_ms)),
        start_period: nanos(probe.start_period_ms),
        start_interval: nanos(shown(|it| it.start_interval_ms, probe.start_interval_ms)),
        retries: retries.try_into().unwrap_or(probe.retries),
    })
}

/// The health check that only changes the timing of the image's own check.
fn without_test(timing: ProbeTiming) -> Healthcheck {
    Healthcheck {
        test: Vec::new(),
        interval: nanos(timing.interval_ms),
        timeout: nanos(timing.timeout_ms),
        start_period: nanos(timing.start_period_ms),
        start_interval: nanos(timing.start_interval_ms),
        retries: timing.retries,
    }
}

fn file(target: &str, uid: Option<u32>, gid: Option<u32>, mode: u32) -> File {
    let [uid, gid] = [uid, gid].map(|id| id.unwrap_or_default().to_string());
    File { name: target.to_owned(), uid, gid, mode }
}

fn secrets(program: &Program) -> Vec<SecretFile> {
    let secrets = program.secrets.iter().map(|it| SecretFile {
        file: file(&it.target, it.uid, it.gid, it.mode),
        id: it.secret.to_string(),
        name: it.name.clone(),
    });
    secrets.collect()
}

fn configs(program: &Program) -> Vec<ConfigFile> {
    let configs = program.configs.iter().map(|it| ConfigFile {
        file: file(&it.target, it.uid, it.gid, it.mode),
        id: it.config.to_string(),
        name: it.name.clone(),
    });
    configs.collect()
}
