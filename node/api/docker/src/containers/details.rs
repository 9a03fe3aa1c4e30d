//! A container in Docker's form for `inspect`. Pure.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_model::container::ContainerSpec;
use swarm_model::lifecycle::STOPPED;
use swarm_model::port::Port;
use swarm_model::restart::RestartCondition;
use swarm_model::standalone::Input;
use swarm_model::template::plain;
use swarm_model::units::Timestamp;
use swarm_native::types::{ContainerEntry, ContainerState};
use swarm_runtime::standalone_options::StandaloneOptions;

use super::ignored::DRIVER_OPTIONS;
use super::lifecycle::start_failure;
use super::summary::{
    annotation, command, container, gateway, health, image, labels, mac_address, mounts,
    network_mode, networks, published, state, with_addresses, words,
};
use super::template::UNSET_VARIABLES;
use crate::spec;

/// Go's zero time, which means "not set".
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The port bindings in Docker's form. `any` is the text that is shown for a port without an address.
fn bindings(
    entry: &ContainerEntry,
    ports: &[Port],
    any: &str,
) -> BTreeMap<String, Option<Vec<Value>>> {
    let mut all: BTreeMap<_, Option<Vec<_>>> = BTreeMap::new();
    let bound = StandaloneOptions::of(&entry.task_template).bound;
    for (port, address) in with_addresses(entry, ports) {
        let is_any = address.is_unspecified() && !bound.contains(&(port, address));
        let address = if is_any { any.to_owned() } else { address.to_string() };
        let number = if port.is_free() { String::new() } else { port.published.to_string() };
        let known = all.entry(format!("{}/{}", port.target, port.protocol)).or_default();
        known.get_or_insert_default().push(json!({ "HostIp": address, "HostPort": number }));
    }
    all
}

fn detailed_state(entry: &ContainerEntry) -> Value {
    let status = entry.status.clone().unwrap_or_default();
    let time = |at: Option<Timestamp>| at.map_or_else(|| NEVER.to_owned(), |at| at.to_string());
    let mut shown = json!({
        "Status": state(entry),
        "Running": matches!(entry.state, ContainerState::Running | ContainerState::Restarting),
        "Paused": entry.paused,
        "Restarting": entry.state == ContainerState::Restarting,
        "OOMKilled": status.exit.is_some_and(|exit| exit.oom_killed),
        "Dead": false,
        "Pid": status.pid.unwrap_or_default(),
        "ExitCode": start_failure(entry).unwrap_or(entry.exit_code),
        "Error": if status.exit.is_some() && status.message != STOPPED { "" } else { &status.error },
        "StartedAt": time(entry.started_at),
        "FinishedAt": time(status.exit.map(|_exit| status.since)),
    });
    // As in Docker, a container with a health check has a health status from its first start on.
    let probe = entry.task_template.health.as_ref();
    let assumed = match entry.state {
        ContainerState::Created | ContainerState::Starting => None,
        ContainerState::Running | ContainerState::Relaunching => Some("starting"),
        ContainerState::Restarting | ContainerState::Exited => Some("unhealthy"),
    };
    if let Some(health) = health(entry).or(probe.and(assumed)) {
        let said = status.health.map(|it| it.message).filter(|message| !message.is_empty());
        let log = said.map(
            |it| json!({ "Start": status.since, "End": status.since, "ExitCode": 1, "Output": it }),
        );
        // Failures are not counted beyond the number that makes a container unhealthy.
        let is_running = entry.state == ContainerState::Running;
        let failing = probe.filter(|_| health == "unhealthy" && is_running);
        let streak = failing.map_or(0, |probe| probe.retries);
        shown["Health"] =
            json!({ "Status": health, "FailingStreak": streak, "Log": Vec::from_iter(log) });
    }
    shown
}

fn config(entry: &ContainerEntry, container: &ContainerSpec) -> Value {
    let (template, program) = (&entry.task_template, &container.program);
    let input = container.standalone.as_ref().map_or(Input::Closed, |it| it.input);
    let non_empty = |words: Vec<String>| Some(words).filter(|words| !words.is_empty());
    let env = program.env.iter().map(|(name, value)| json!(format!("{name}={}", plain(value))));
    let unset = annotation(entry, UNSET_VARIABLES).unwrap_or_default();
    let unset = unset.as_array().into_iter().flatten();
    let unset = unset.filter(|name| name.as_str().is_some_and(|it| !program.env.contains_key(it)));
    json!({
        "Hostname": program.hostname.as_deref().map(plain).unwrap_or_default(),
        "Domainname": "",
        "User": program.user.as_deref().unwrap_or_default(),
        "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": container.tty,
        "OpenStdin": input != Input::Closed,
        "StdinOnce": input == Input::Once,
        "Env": env.chain(unset.cloned()).collect::<Vec<_>>(),
        "Cmd": non_empty(words(&program.command)),
        "Entrypoint": non_empty(words(container.entrypoint.as_deref().unwrap_or_default())),
        "Healthcheck": spec::template(template).container_spec.healthcheck,
        "Image": image(entry).0,
        "Volumes": null,
        "WorkingDir": program.workdir.as_deref().unwrap_or_default(),
        "Labels": labels(entry),
        "StopSignal": template.stop_signal,
        "StopTimeout": template.stop_grace_ms / 1000,
    })
}

fn host_config(entry: &ContainerEntry, container: &ContainerSpec) -> Value {
    let template = &entry.task_template;
    let (limits, policy) = (template.resources.limits, template.restart_policy);
    let restart = match policy.condition {
        _ if container.standalone.is_none() => "no",
        RestartCondition::None => "no",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::Any => "unless-stopped",
    };
    let dns = container.dns.clone().unwrap_or_default();
    let device = |it: &swarm_model::container::DeviceMapping| {
        json!({
            "PathOnHost": it.path,
            "PathInContainer": it.target,
            "CgroupPermissions": it.permissions,
        })
    };
    let StandaloneOptions { cpu, links, .. } = StandaloneOptions::of(template);
    let links = links.iter().map(|(alias, link)| {
        format!("/{}:/{}/{alias}", swarm_model::standalone::unscoped(&link.name), entry.name)
    });
    let links = Some(links.collect::<Vec<_>>()).filter(|links| !links.is_empty());
    let memory = limits.memory.map_or(0, |it| it.0);
    json!({
        "Binds": null, "VolumesFrom": null, "PublishAllPorts": false,
        "PidMode": "", "IpcMode": "private", "UTSMode": "", "CgroupnsMode": "private",
        "Links": links,
        "CpuShares": cpu.shares.unwrap_or_default(),
        "CpusetCpus": cpu.set.unwrap_or_default(),
        "NetworkMode": network_mode(entry),
        "PortBindings": bindings(entry, &template.ports, ""),
        "RestartPolicy": {
            "Name": restart,
            "MaximumRetryCount": policy.max_attempts.unwrap_or_default(),
        },
        "AutoRemove": container.standalone.as_ref().is_some_and(|it| it.auto_remove),
        // Client libraries read a container's logs only if the container has this log driver.
        "LogConfig": { "Type": "json-file", "Config": {} },
        "Init": container.init,
        "Privileged": container.privileged,
        "ReadonlyRootfs": container.read_only,
        "CapAdd": container.capability_add,
        "CapDrop": container.capability_drop,
        "GroupAdd": container.program.groups,
        "Sysctls": container.sysctls,
        "Ulimits": spec::template(template).container_spec.ulimits,
        "Devices": container.devices.iter().map(device).collect::<Vec<_>>(),
        "Dns": dns.servers, "DnsSearch": dns.search, "DnsOptions": dns.options,
        "ExtraHosts": container.hosts.iter().map(|it| format!("{}:{}", it.name, it.address)).collect::<Vec<_>>(),
        "ShmSize": container.shm_size.map_or(64 << 20, |size| size.0),
        "Memory": memory, "MemorySwap": memory,
        "MemoryReservation": template.resources.reservations.memory.0,
        "NanoCpus": limits.cpu.map_or(0, |it| it.0.saturating_mul(1_000_000)),
        "PidsLimit": limits.pids,
        "OomKillDisable": false,
    })
}

/// Adds the keys that Docker always has, with Docker's empty values. A template fails on a missing key.
fn add_empty_keys(shown: &mut Value) {
    let (text, zero, null) = (json!(""), json!(0), Value::Null);
    for (object, keys, empty) in [
        ("", "LogPath HostsPath HostnamePath ResolvConfPath", &text),
        ("", "MountLabel ProcessLabel AppArmorProfile", &text),
        ("", "ExecIDs", &null),
        ("/Config", "OnBuild", &null),
        ("/NetworkSettings", "HairpinMode", &json!(false)),
        ("/NetworkSettings", "LinkLocalIPv6Address", &text),
        ("/NetworkSettings", "LinkLocalIPv6PrefixLen", &zero),
        ("/NetworkSettings", "Bridge SandboxID SandboxKey EndpointID IPv6Gateway", &text),
        ("/NetworkSettings", "SecondaryIPAddresses SecondaryIPv6Addresses", &null),
        ("/HostConfig", "Runtime Isolation UsernsMode VolumeDriver ContainerIDFile", &text),
        ("/HostConfig", "Cgroup CgroupParent CpusetMems", &text),
        ("/HostConfig", "CpuQuota CpuPeriod CpuRealtimePeriod CpuRealtimeRuntime", &zero),
        ("/HostConfig", "BlkioWeight OomScoreAdj", &zero),
        ("/HostConfig", "SecurityOpt DeviceRequests DeviceCgroupRules", &null),
        ("/HostConfig", "MemorySwappiness MaskedPaths ReadonlyPaths BlkioWeightDevice", &null),
        ("/HostConfig", "BlkioDeviceReadBps BlkioDeviceWriteBps", &null),
        ("/HostConfig", "BlkioDeviceReadIOps BlkioDeviceWriteIOps", &null),
        ("/HostConfig", "CpuCount CpuPercent IOMaximumIOps IOMaximumBandwidth", &zero),
        ("/HostConfig", "KernelMemory KernelMemoryTCP", &zero),
        ("/HostConfig", "ConsoleSize", &json!([0, 0])),
    ] {
        if let Some(fields) = shown.pointer_mut(object).and_then(Value::as_object_mut) {
            fields.extend(keys.split(' ').map(|key| (key.to_owned(), empty.clone())));
        }
    }
}

/// The response to `docker inspect`.
pub(super) fn to_docker(entry: &ContainerEntry) -> Value {
    let container = container(entry);
    let command = command(&container);
    let mut ports = bindings(entry, published(entry), "0.0.0.0");
    let exposed = annotation(entry, "Config.ExposedPorts")
        .filter(|_ports| entry.state == ContainerState::Running);
    for port in exposed.iter().filter_map(Value::as_object).flat_map(|ports| ports.keys()) {
        ports.entry(port.clone()).or_default();
    }
    let address = entry.addresses.get(crate::networks::BRIDGE).map(ToString::to_string);
    let (mut networks, asked) =
        (networks(entry), annotation(entry, DRIVER_OPTIONS).unwrap_or_default());
    for (name, endpoint) in &mut networks {
        endpoint[DRIVER_OPTIONS] = asked[name].clone();
    }
    let mut shown = json!({
        "Id": entry.id,
        "Name": format!("/{}", entry.name),
        "Created": entry.created_at,
        "Path": command.first().map_or("", String::as_str),
        "Args": command.get(1..).unwrap_or_default(),
        "Image": image(entry).1,
        "Driver": "swarm",
        "Platform": "linux",
        "RestartCount": entry.restarts,
        "State": detailed_state(entry),
        "Config": config(entry, &container),
        "HostConfig": host_config(entry, &container),
        "NetworkSettings": {
            "Ports": ports,
            "IPAddress": address.unwrap_or_default(),
            "Gateway": gateway(entry, crate::networks::BRIDGE),
            "MacAddress": mac_address(entry),
            "Networks": networks,
        },
        "Mounts": mounts(entry),
        "GraphDriver": { "Name": "swarm", "Data": null },
    });
    add_empty_keys(&mut shown);
    for key in container.standalone.iter().flat_map(|it| it.annotations.keys()) {
        // An annotation holds a setting as the client sent it. Its key is a path in the response, like
        // `Config.Image`. Keys can be arbitrary, so an annotation is applied only if its parent object exists.
        let (above, name) = key.rsplit_once('.').unwrap_or_default();
        let above = shown
            .pointer_mut(&format!("/{}", above.replace('.', "/")))
            .and_then(Value::as_object_mut);
        if let Some((above, value)) = above.zip(annotation(entry, key)) {
            above.insert(name.to_owned(), value);
        }
    }
    shown
}
