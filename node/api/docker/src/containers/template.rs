//! Creates the task template of a new container from the request, with defaults from the image as in Docker. This
//! module does no I/O.
//!
//! The module `create` then adds the references to other objects: networks, and the volumes of other containers.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_model::container::ContainerSpec;
use swarm_model::labels::{Labelled as _, validate_labels};
use swarm_model::ordering::IntoMap as _;
use swarm_model::runtime::{Program, RuntimeSpec, Signal};
use swarm_model::standalone::{Input, StandaloneSpec};
use swarm_model::task_template::{STOP_GRACE_MAX_MS, TaskTemplate};
use swarm_model::template::literal;
use swarm_native::types::ImageDetails;
use swarm_runtime::standalone_options::StandaloneOptions;

use super::request::Request;
use super::{host, options};
use crate::canonical;
use crate::error::Error;
use crate::spec::types::Healthcheck;
use crate::spec::{health_probe, non_empty};

/// The annotation with the variables that the client named without a value.
pub(super) const UNSET_VARIABLES: &str = "UnsetEnv";

/// The template for `request`, and the options that only standalone containers have. The caller completes the
/// options and stores them in the template.
///
/// # Errors
/// When a value is invalid, or is unsupported and cannot be ignored safely.
pub(super) fn from_request(
    request: &Request,
    image: &ImageDetails,
    warnings: &mut Vec<String>,
) -> Result<(TaskTemplate, StandaloneOptions), Error> {
    let mut options = options::from_request(request, warnings)?;
    let (config, host) = (&image.config, &request.host_config);
    let (entrypoint, command) = command(request, image)?;
    let exposed = request.exposed_ports.keys().chain(&config.exposed_ports);
    let exposed: BTreeSet<String> = exposed.map(|port| host::with_protocol(port)).collect();
    let program = Program {
        command,
        env: environment(&config.env, &request.env, warnings),
        user: canonical::user(&request.user).or_else(|| canonical::user(&config.user)),
        groups: host.group_add.clone(),
        workdir: non_empty(&request.working_dir).or_else(|| non_empty(&config.working_dir)),
        hostname: non_empty(&request.hostname).map(|name| literal(&name)),
        ..Program::default()
    };
    let wanted = health(request, image);
    let (mut health, no_healthcheck) = health_probe(wanted.as_ref(), warnings)?;
    if let Some(probe) = &mut health {
        // A standalone container has Docker's timing anyway. Without the field, older nodes can read its spec.
        probe.docker_timing = false;
    }
    let is_valid = |(key, value): &(String, String)| {
        validate_labels("", &[(key.clone(), value.clone())].into()).is_ok()
    };
    let labels = config.labels.clone().into_iter().filter(is_valid);
    let mut container = ContainerSpec {
        image: pinned(&request.image, image),
        program,
        entrypoint: Some(entrypoint),
        tty: request.tty,
        no_healthcheck,

        standalone: Some(standalone(request, image, &exposed)),
        ..ContainerSpec::default()
    };
    container.set_labels(labels.chain(request.labels.clone()).collect());
    host::isolate(&mut container, host, warnings)?;
    let signal = non_empty(&request.stop_signal).or_else(|| config.stop_signal.clone());
    let signal = signal.map(|signal| signal.parse::<Signal>()).transpose();
    let mut template = TaskTemplate {
        runtime: RuntimeSpec::Container(Box::new(container)),
        restart_policy: host::restart_policy(&host.restart_policy)?,
        stop_signal: signal.map_err(|error| Error::invalid(error.to_string()))?.unwrap_or_default(),
        health,
        ports: host::ports(host, &exposed, &mut options.bound, warnings)?,
        ..TaskTemplate::default()
    };
    host::limit(&mut template.resources, host);
    template.stop_grace_ms = request.stop_timeout.map_or(template.stop_grace_ms, grace_ms);
    Ok((template, options))
}

/// Converts a grace period from seconds. A negative value means no limit, and becomes the maximum.
pub(super) fn grace_ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(u64::MAX).saturating_mul(1000).min(STOP_GRACE_MAX_MS)
}

/// The name of the image with its digest. With the digest, the node does not need to contact a registry.
fn pinned(given: &str, details: &ImageDetails) -> String {
    let image = &details.image;
    let is_id =
        image.id.trim_start_matches("sha256:").starts_with(given.trim_start_matches("sha256:"));
    let name = match is_id {
        true => image.repo_tags.first().map_or("untagged", String::as_str),
        false => given.split_once('@').map_or(given, |(name, _digest)| name),
    };
    format!("{name}@{}", image.id)
}

/// The entrypoint and its arguments. If the client sets an entrypoint, the image's `Cmd` is ignored.
fn command(request: &Request, image: &ImageDetails) -> Result<(Vec<String>, Vec<String>), Error> {
    let has_own = request.entrypoint.as_ref().is_some_and(|words| !words.is_empty());
    let arguments =
        if request.cmd.is_empty() && !has_own { &image.config.cmd } else { &request.cmd };
    let entrypoint = match request.entrypoint.as_deref().unwrap_or(&image.config.entrypoint) {
        [only] if only.is_empty() => &[],
        words => words,
    };
    if entrypoint.is_empty() && arguments.is_empty() {
        return Err(Error::invalid("no command specified"));
    }
    let words = |words: &[String]| words.iter().map(|word| literal(word)).collect();
    Ok((words(entrypoint), words(arguments)))
}

fn environment(
    image: &[String],
    own: &[String],
    warnings: &mut Vec<String>,
) -> BTreeMap<String, String> {
    let mut env = BTreeMap::new();
    for text in image.iter().chain(own) {
        match text.split_once('=') {
            Some((name, value)) => drop(env.insert(name.to_owned(), literal(value))),
            None if env.contains_key(text) => {
                warnings.push(format!(
                    "Env {text} has no effect: variables of images cannot be removed"
                ));
            }
            None => {}
        }
    }
    env
}

/// The client's health check, with unset fields taken from the image.
fn health(request: &Request, image: &ImageDetails) -> Option<Healthcheck> {
    let of_image = serde_json::from_value::<Option<Healthcheck>>(json!(image.config.healthcheck));
    let base = of_image.unwrap_or_default().unwrap_or_default();
    let own = request.healthcheck.clone().unwrap_or_default();
    let or = |own: i64, base: i64| if own == 0 { base } else { own };
    let merged = Healthcheck {
        test: if own.test.is_empty() { base.test } else { own.test },
        interval: or(own.interval, base.interval),
        timeout: or(own.timeout, base.timeout),
        start_period: or(own.start_period, base.start_period),
        start_interval: or(own.start_interval, base.start_interval),
        retries: if own.retries == 0 { base.retries } else { own.retries },
    };
    (merged != Healthcheck::default()).then_some(merged)
}

/// The settings that the template stores in another spelling, or with defaults. Tools like Ansible compare them
/// with their request, and recreate the container if they differ.
fn spellings(request: &Request, image: &ImageDetails) -> [(&'static str, Value); 10] {
    let host = &request.host_config;
    let mut check = json!(health(request, image));
    if let Value::Object(fields) = &mut check {
        fields.retain(|_name, value| crate::body::is_set(value));
    }
    let bindings = host.port_bindings.iter().map(|(port, all)| (host::with_protocol(port), all));
    [
        ("Config.Healthcheck", check),
        ("Config.MacAddress", json!(request.mac_address)),
        ("Config.StopSignal", json!(request.stop_signal)),
        ("Config.StopTimeout", json!(request.stop_timeout)),
        ("HostConfig.CapAdd", json!(host.cap_add)),
        ("HostConfig.CapDrop", json!(host.cap_drop)),
        ("HostConfig.ExtraHosts", json!(host.extra_hosts)),
        (host::CPU_SHARES, json!(host.cpu_shares)),
        (host::PORT_BINDINGS, json!(bindings.into_map())),
        (host::NANO_CPUS, json!(host.nano_cpus)),
    ]
}

/// The spec of a standalone container. Its annotations store some fields as the client sent them, in JSON, so that
/// `docker inspect` can show them.
fn standalone(
    request: &Request,
    image: &ImageDetails,
    exposed: &BTreeSet<String>,
) -> StandaloneSpec {
    let host = &request.host_config;
    let exposed = exposed.iter().map(|port| (port, json!({}))).into_map();
    let volumes = request.volumes.keys().chain(&image.config.volumes);
    let volumes = volumes.map(|path| (path, json!({}))).into_map();
    let unset: Vec<_> = request.env.iter().filter(|text| !text.contains('=')).collect();
    let is_rewritten = canonical::user(&request.user).is_some_and(|user| user != request.user);
    let annotations = [
        ("Config.User", json!(is_rewritten.then_some(&request.user))),
        ("Config.Volumes", json!(volumes)),
        (UNSET_VARIABLES, json!(unset)),
        ("HostConfig.PidMode", json!(host.pid_mode)),
        ("HostConfig.IpcMode", json!(host.ipc_mode)),
        ("HostConfig.UTSMode", json!(host.uts_mode)),
        ("HostConfig.Isolation", json!(host.isolation)),
        ("HostConfig.CpuQuota", json!(host.cpu_quota)),
        ("HostConfig.CpuPeriod", json!(host.cpu_period)),
        ("HostConfig.LogConfig.Type", json!(host.log_config.driver)),
        ("HostConfig.LogConfig.Config", json!(host.log_config.config)),
        ("Config.Image", json!(request.image)),
        ("Config.ExposedPorts", json!(exposed)),
        ("Config.AttachStdin", json!(request.attach_stdin)),
        ("Config.AttachStdout", json!(request.attach_stdout)),
        ("Config.AttachStderr", json!(request.attach_stderr)),
        ("Config.NetworkDisabled", json!(request.network_disabled)),
        ("HostConfig.Binds", json!(host.binds)),
        ("HostConfig.Mounts", json!(host.mounts)),
        ("HostConfig.Tmpfs", json!(host.tmpfs)),
        ("HostConfig.VolumesFrom", json!(host.volumes_from)),
        ("HostConfig.NetworkMode", json!(host.network_mode)),
        ("HostConfig.PublishAllPorts", json!(host.publish_all_ports)),
        (
            "HostConfig.SecurityOpt",
            json!(host.security_opt.iter().filter(|it| it.len() < 100).collect::<Vec<_>>()),
        ),
        (host::RESTART_NAME, json!(host.restart_policy.name)),
    ];
    let annotations =
        annotations.into_iter().chain(spellings(request, image)).filter(|(_, value)| {
            crate::body::is_set(value) || value.as_object().is_some_and(|it| !it.is_empty())
        });
    StandaloneSpec {
        input: match (request.open_stdin, request.stdin_once) {
            (false, _) => Input::Closed,
            (true, false) => Input::Open,
            (true, true) => Input::Once,
        },
        auto_remove: host.auto_remove,
        annotations: annotations.map(|(key, value)| (key.to_owned(), value.to_string())).collect(),
        ..StandaloneSpec::default()
    }
}
