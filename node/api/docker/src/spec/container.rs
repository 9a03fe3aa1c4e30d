//! Applies a client's `ContainerSpec` to the task template of a service.
//!
//! In this file, `shown` is the service's current spec in Docker's form, and `wanted` is the spec that the client
//! sent.

use std::collections::BTreeMap;

use swarm_manifest::docker::capability;
use swarm_manifest::docker::health;
use swarm_manifest::docker::templates::{UNEXPANDED, expanded, is_unexpanded};
use swarm_model::container::{self, Dns, HostEntry};
use swarm_model::labels::Labelled as _;
use swarm_model::probe::{Check, Probe, ProbeTiming};
use swarm_model::runtime::{ConfigReference, Program, RuntimeSpec, SecretReference, Signal};
use swarm_model::task_template::{DEFAULT_STOP_GRACE_MS, TaskTemplate};
use swarm_model::template::literal;

use super::merge::merge_list;
use super::mounts;
use super::types::{ContainerSpec, File, Healthcheck, Privileges, Seccomp, Ulimit};
use super::units::{millis, non_empty};
use crate::error::Error;
use crate::version::Version;

/// The first Docker API version with `Privileges.Seccomp`, `Privileges.NoNewPrivileges` and
/// `Healthcheck.StartInterval`.
const WITH_PRIVILEGES: Version = Version(1, 44);
/// The first Docker API version with capabilities and ulimits.
const WITH_CAPABILITIES: Version = Version(1, 41);

/// Copies fields from `shown` to `wanted` if the client's API version is too old to know them. Otherwise the
/// client's update would reset those fields.
fn complete(wanted: &mut ContainerSpec, shown: &ContainerSpec, version: Version) {
    if version < WITH_PRIVILEGES {
        wanted.privileges.clone_from(&shown.privileges);
        let before = shown.healthcheck.as_ref().map_or(0, |health| health.start_interval);
        wanted.healthcheck.iter_mut().for_each(|health| health.start_interval = before);
    }
    if version < WITH_CAPABILITIES {
        wanted.capability_add.clone_from(&shown.capability_add);
        wanted.capability_drop.clone_from(&shown.capability_drop);
        wanted.ulimits.clone_from(&shown.ulimits);
    }
}

/// The pointers of the fields in a `ContainerSpec` that [`complete`] overwrites for a client with this version.
pub(super) fn newer_than(version: Version) -> impl Iterator<Item = &'static str> {
    let fields = [
        (WITH_PRIVILEGES, "/Privileges/NoNewPrivileges"),
        (WITH_PRIVILEGES, "/Privileges/Seccomp"),
        (WITH_PRIVILEGES, "/Healthcheck/StartInterval"),
        (WITH_CAPABILITIES, "/CapabilityAdd"),
        (WITH_CAPABILITIES, "/CapabilityDrop"),
        (WITH_CAPABILITIES, "/Ulimits"),
    ];
    fields.into_iter().filter(move |(since, _)| version < *since).map(|(_, pointer)| pointer)
}

/// Applies the differences between `shown` and `wanted` to `template`.
///
/// # Errors
/// When a value is invalid, or the service runs a host program.
pub(super) fn change(
    template: &mut TaskTemplate,
    shown: &ContainerSpec,
    mut wanted: ContainerSpec,
    version: Version,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    complete(&mut wanted, shown, version);
    if wanted == *shown {
        return Ok(());
    }
    let RuntimeSpec::Container(container) = &mut template.runtime else {
        return Err(Error::invalid(
            "the service runs a host program, which Docker does not support: change it with \
             `swarm service update`",
        ));
    };
    if wanted.stop_signal != shown.stop_signal {
        let signal = non_empty(&wanted.stop_signal).map(|signal| signal.parse::<Signal>());
        let signal = signal.transpose().map_err(|error| Error::invalid(error.to_string()))?;
        template.stop_signal = signal.unwrap_or_default();
    }
    if wanted.stop_grace_period != shown.stop_grace_period {
        let grace = wanted.stop_grace_period.map(millis);
        template.stop_grace_ms = grace.unwrap_or(DEFAULT_STOP_GRACE_MS);
    }
    if wanted.healthcheck != shown.healthcheck {
        let check = wanted.healthcheck.as_ref().filter(|it| **it != Healthcheck::default());
        change_health(&mut template.health, container, check, warnings)?;
    }
    change_program(&mut container.program, shown, &wanted, warnings)?;
    isolate(container, shown, wanted)
}

/// Applies a health check. A check without a test only changes the timing of the image's own check.
fn change_health(
    probe: &mut Option<Probe>,
    container: &mut container::ContainerSpec,
    wanted: Option<&Healthcheck>,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let Some(check) = wanted.filter(|it| it.test.is_empty()) else {
        let before = probe.take();
        (*probe, container.no_healthcheck) = health_probe(wanted, warnings)?;
        // As in `keep_health_timing`, which comes too late for the choice of the image's digest.
        let inherits = *probe != before || container.health_timing.is_some();
        container.health_timing = wanted.filter(|_| probe.is_some() && inherits).map(timing);
        return Ok(());
    };
    // Docker's clients do not see an HTTP or TCP probe, so they cannot mean to remove it.
    if probe.as_ref().is_some_and(|it| !matches!(it.check, Check::Command(_))) {
        let reason = "Healthcheck has no effect without Test: the service has an HTTP or TCP probe";
        warnings.push(reason.to_owned());
        return Ok(());
    }
    (*probe, container.no_healthcheck) = (None, false);
    container.health_timing = timing(check).non_empty();
    Ok(())
}

fn timing(wanted: &Healthcheck) -> ProbeTiming {
    ProbeTiming {
        interval_ms: millis(wanted.interval),
        timeout_ms: millis(wanted.timeout),
        start_period_ms: millis(wanted.start_period),
        start_interval_ms: millis(wanted.start_interval),
        retries: wanted.retries,
    }
}

/// Translates a health check. Returns the probe, and whether the image's own check is disabled.
pub(crate) fn health_probe(
    wanted: Option<&Healthcheck>,
    warnings: &mut Vec<String>,
) -> Result<(Option<Probe>, bool), Error> {
    let Some(wanted) = wanted else { return Ok((None, false)) };
    if wanted.test.is_empty() {
        let reason = "Healthcheck has no effect without Test: the image has no health check";
        warnings.push(reason.to_owned());
        return Ok((None, false));
    }
    let command = health::command(&wanted.test);
    let command =
        command.map_err(|reason| Error::invalid(format!("Healthcheck.Test: {reason}")))?;
    Ok((command.clone().map(|command| timing(wanted).docker_probe(command)), command.is_none()))
}

/// Applies the settings that all runtimes share.
fn change_program(
    program: &mut Program,
    shown: &ContainerSpec,
    wanted: &ContainerSpec,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    if wanted.args != shown.args {
        program.command = wanted.args.iter().map(|word| literal(word)).collect();
    }
    if wanted.env != shown.env {
        program.env = environment(&wanted.env, warnings)?;
    }
    for mount in wanted.mounts.iter().filter(|it| !shown.mounts.contains(it)) {
        warnings.extend(mounts::stays_writable(mount));
        if mount.kind == "bind" && is_unexpanded(&mount.source) {
            warnings.push(format!("mount {}: {UNEXPANDED}", mount.target));
        }
    }
    if wanted.hostname != shown.hostname {
        if is_unexpanded(&wanted.hostname) {
            warnings.push(format!("Hostname: {UNEXPANDED}"));
        }
        let name = non_empty(&wanted.hostname).map(|name| expanded(&name)).transpose();
        program.hostname = name.map_err(|reason| Error::invalid(format!("Hostname: {reason}")))?;
    }
    program.workdir = non_empty(&wanted.dir);
    program.user = non_empty(&wanted.user);
    program.groups.clone_from(&wanted.groups);
    program.mounts =
        merge_list((&shown.mounts[..], &program.mounts[..]), &wanted.mounts, mounts::from_docker)?;
    program.secrets =
        merge_list((&shown.secrets[..], &program.secrets[..]), &wanted.secrets, |it| {
            let (target, uid, gid, mode) = file(&it.file, &it.name)?;
            let (secret, name) = (it.id.parse().unwrap_or_default(), it.name.clone());
            Ok(SecretReference { secret, name, target, uid, gid, mode, version: None })
        })?;
    program.configs =
        merge_list((&shown.configs[..], &program.configs[..]), &wanted.configs, |it| {
            let (target, uid, gid, mode) = file(&it.file, &it.name)?;
            let (config, name) = (it.id.parse().unwrap_or_default(), it.name.clone());
            Ok(ConfigReference { config, name, target, uid, gid, mode, version: None })
        })?;
    Ok(())
}

/// Parses `NAME=VALUE` entries into variables by name. Templates in the values are checked here, and expanded when
/// a task starts.
fn environment(
    wanted: &[String],
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, String>, Error> {
    let mut env = BTreeMap::new();
    for text in wanted {
        match text.split_once('=') {
            Some((name, value)) => {
                if is_unexpanded(value) {
                    warnings.push(format!("Env {name}: {UNEXPANDED}"));
                }
                let value = expanded(value);
                let value = value.map_err(|it| Error::invalid(format!("Env {name}: {it}")))?;
                env.insert(name.to_owned(), value);
            }
            None => {
                warnings.push(format!(
                    "Env {text} has no effect: variables of images cannot be removed"
                ));
            }
        }
    }
    Ok(env)
}

/// Path, owner, group and permissions of a secret's or config's file. Root owns the file by default.
type FileSettings = (String, Option<u32>, Option<u32>, u32);

fn file(file: &File, name: &str) -> Result<FileSettings, Error> {
    let id = |text: &str| match text {
        "" | "0" => Ok(None),
        text => text.parse().map(Some).map_err(|_text| {
            Error::invalid(format!("{name}: \"{text}\" is not a numeric user or group id"))
        }),
    };
    let target = non_empty(&file.name).unwrap_or_else(|| name.to_owned());
    Ok((target, id(&file.uid)?, id(&file.gid)?, file.mode))
}

/// Applies the settings that only containers have.
fn isolate(
    container: &mut container::ContainerSpec,
    shown: &ContainerSpec,
    wanted: ContainerSpec,
) -> Result<(), Error> {
    if wanted.command != shown.command {
        let command: Vec<String> = wanted.command.iter().map(|word| literal(word)).collect();
        container.entrypoint = (!command.is_empty()).then_some(command);
    }
    if wanted.privileges != shown.privileges {
        let Privileges { no_new_privileges, seccomp } = wanted.privileges;
        container.new_privileges = !no_new_privileges;
        container.seccomp = seccomp.map(seccomp_filter).transpose()?.flatten();
    }
    if wanted.hosts != shown.hosts {
        container.hosts = hosts(&wanted.hosts)?;
    }
    if wanted.dns_config != shown.dns_config {
        let address = |text: &String| {
            text.parse()
                .map_err(|_text| Error::invalid(format!("DNS server {text}: not an address")))
        };
        let servers = wanted.dns_config.nameservers.iter().map(address);
        let dns = Dns {
            domain: None,
            servers: servers.collect::<Result<_, _>>()?,
            search: wanted.dns_config.search,
            options: wanted.dns_config.options,
        };
        container.dns = (dns != Dns::default()).then_some(dns);
    }
    container.image = wanted.image;
    container.set_labels(wanted.labels);
    container.init = wanted.init;
    container.tty = wanted.tty;
    container.read_only = wanted.read_only;
    container.sysctls = wanted.sysctls;
    container.capability_add = wanted.capability_add.iter().map(|it| capability(it)).collect();
    container.capability_drop = wanted.capability_drop.iter().map(|it| capability(it)).collect();
    container.ulimits = wanted.ulimits.into_iter().map(ulimit).collect();
    Ok(())
}

/// The seccomp filter; `None` for the default one.
fn seccomp_filter(wanted: Seccomp) -> Result<Option<container::Seccomp>, Error> {
    match wanted.mode.as_str() {
        "" | "default" => Ok(None),
        "unconfined" => Ok(Some(container::Seccomp::Unconfined {})),
        "custom" => {
            let text = String::from_utf8(wanted.profile.as_slice().to_vec());
            let text = text.map_err(|_bytes| Error::invalid("Seccomp.Profile is not UTF-8"))?;
            Ok(Some(container::Seccomp::Profile(text)))
        }
        other => Err(Error::invalid(format!("Seccomp.Mode: {other} is not a mode"))),
    }
}

/// Reads lines like `10.0.0.1 db database`.
fn hosts(lines: &[String]) -> Result<Vec<HostEntry>, Error> {
    let mut hosts = Vec::new();
    for line in lines {
        let (address, names) = line.trim().split_once(char::is_whitespace).unwrap_or((line, ""));
        let refused =
            |_| Error::invalid(format!("Hosts: \"{line}\" does not begin with an address"));
        let names = names.split_whitespace();
        let entries = names.map(|name| HostEntry::new(name, address).map_err(refused));
        hosts.extend(entries.collect::<Result<Vec<_>, _>>()?);
    }
    Ok(hosts)
}

/// Translates a ulimit. A negative number means unlimited.
pub(crate) fn ulimit(wanted: Ulimit) -> (String, container::Ulimit) {
    let [soft, hard] = [wanted.soft, wanted.hard].map(|limit| u64::try_from(limit).ok());
    (wanted.name, container::Ulimit { soft, hard })
}
