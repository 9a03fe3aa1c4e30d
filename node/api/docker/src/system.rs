//! `/_ping`, `/version` and `/info`: describes this node as a Docker engine.

use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};
use swarm_model::kind::Kind;
use swarm_model::node::{Node, Role};
use swarm_native::types::{ContainerState, Info, NodeEntry};
use swarm_runtime::cgroup::Features;

use super::call::Call;
use super::cluster::handlers::describe;
use super::cluster::record::{Stored, is_inactive};
use super::error::Error;
use super::networks;
use super::reply::{self, Reply};
use super::version::{ENGINE, NEWEST, OLDEST};

/// Rust's names of architectures, each with Docker's name.
const PROCESSORS: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];

/// Docker's name for the architecture of this node.
pub(crate) fn architecture() -> &'static str {
    let arch = std::env::consts::ARCH;
    PROCESSORS.iter().find(|(own, _)| *own == arch).map_or(arch, |(_, name)| *name)
}

/// Tells clients which API version to use, and whether this node is a manager.
pub(crate) async fn ping(call: &Call) -> Result<Reply, Error> {
    let info = call.node.ask().info().await?;
    let role = match info.control_available {
        true if is_inactive(&call.node).await => "inactive",
        true => "active/manager",
        false => "active/worker",
    };
    let version = HeaderValue::try_from(NEWEST.to_string());
    let version = version.map_err(|error| Error::internal(error.to_string()))?;
    let mut reply = reply::with_body(StatusCode::OK, "text/plain; charset=utf-8", "OK");
    let headers = reply.headers_mut();
    headers.insert(HeaderName::from_static("api-version"), version);
    for (name, value) in [
        ("cache-control", "no-cache, no-store, must-revalidate"),
        // Otherwise, Docker's client refuses `build --squash`.
        ("docker-experimental", "true"),
        ("ostype", "linux"),
        ("pragma", "no-cache"),
        ("swarm", role),
    ] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    Ok(reply)
}

/// The versions of the API and of the daemon.
pub(crate) async fn version(call: &Call) -> Result<Reply, Error> {
    let info = call.node.ask().info().await?;
    reply::ok(&version_fields(&info.version))
}

/// The answer to `/version` for this version of swarm.
pub(crate) fn version_fields(version: &str) -> Value {
    json!({
        "Platform": { "Name": format!("swarm {version}") },
        "Components": [{ "Name": "swarm", "Version": version, "Details": {} }],
        "Version": ENGINE,
        "ApiVersion": NEWEST.to_string(),
        "MinAPIVersion": OLDEST.to_string(),
        "GitCommit": "",
        "GoVersion": "",
        "Os": "linux",
        "Arch": architecture(),
        "KernelVersion": "",
        "BuildTime": "",
        "Experimental": true,
    })
}

/// The state of a node after `docker swarm leave`.
fn no_swarm() -> Value {
    json!({
        "NodeID": "",
        "NodeAddr": "",
        "LocalNodeState": "inactive",
        "ControlAvailable": false,
        "Error": "",
        "RemoteManagers": null,
    })
}

/// The state of the cluster as this node sees it. `settings` is `None` until the node knows the swarm's settings.
fn swarm(info: &Info, nodes: &[NodeEntry], settings: Option<Value>) -> Value {
    let managers = nodes.iter().filter(|entry| entry.node.spec.role == Role::Manager);
    let managers: Vec<Value> = managers
        .map(|entry| json!({ "NodeID": entry.node.id, "Addr": entry.node.status.addr }))
        .collect();
    let address = info.node_addr.rsplit_once(':').map_or("", |(address, _port)| address);
    json!({
        "NodeID": info.node_id,
        "NodeAddr": address.trim_matches(['[', ']']),
        "LocalNodeState": "active",
        "ControlAvailable": info.control_available,
        "Error": "",
        "RemoteManagers": managers,
        "Nodes": info.nodes,
        "Managers": info.managers,
        "Cluster": settings,
    })
}

/// Describes this node as a Docker engine.
pub(crate) async fn info(call: &Call) -> Result<Reply, Error> {
    let node = &call.node;
    let info = node.ask().info().await?;
    let nodes = node.ask().nodes(None).await?;
    // The argument `true` allows a stale read. This is enough: if there is a quorum, listing the nodes has already
    // brought the replica up to date.
    let stored = Stored::read(node, true).await?;
    let swarm = match stored.is_inactive(node).await? {
        true => no_swarm(),
        false => swarm(&info, &nodes, describe(node, &info, &stored).await.ok()),
    };
    let containers = node.ask().containers().await?;
    // An error counts as an empty list, because a node that cannot use its disk has no images.
    let images = node.ask().images(None).await.unwrap_or_default();
    let running = containers.iter().filter(|it| it.state == ContainerState::Running).count();
    let stopped = containers.len() - running;
    let own: Option<&Node> = nodes.iter().find(|entry| entry.is_self).map(|entry| &entry.node);
    let resources = own.map(|node| node.description.resources.clone()).unwrap_or_default();
    let labels = own.map(|node| &node.description.labels).into_iter().flatten();
    let labels: Vec<String> = labels.map(|(key, value)| format!("{key}={value}")).collect();
    let all = node.ask().objects(Kind::Network, None).await.unwrap_or_default();
    let mut warnings = stored.record.warnings();
    warnings.extend(all.iter().flat_map(networks::warnings));
    reply::ok(&with_limits(json!({
        "ID": info.node_id,
        "Name": info.hostname,
        "ServerVersion": ENGINE,
        "Containers": running + stopped,
        "ContainersRunning": running,
        "ContainersPaused": 0,
        "ContainersStopped": stopped,
        "Images": images.len(),
        "Debug": false,
        "ExperimentalBuild": true,
        "Driver": "swarm",
        "DriverStatus": [["Version", info.version]],
        "Plugins": {
            "Volume": ["local"],
            "Network": ["bridge", "host", "null", "overlay"],
            "Authorization": null,
            "Log": [],
        },
        "LoggingDriver": "swarm",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": if info.cgroup.contains("v2") { "2" } else { "1" },
        "OperatingSystem": "Linux",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "NCPU": resources.cpu.0.div_ceil(1000),
        "MemTotal": resources.memory.0,
        "DockerRootDir": info.data_dir,
        "Labels": labels,
        "Runtimes": {},
        "SecurityOptions": security_options(),
        "RegistryConfig": { "IndexConfigs": {}, "InsecureRegistryCIDRs": [], "Mirrors": [] },
        "Swarm": swarm,
        "Warnings": warnings,
    })))
}

fn security_options() -> Vec<&'static str> {
    let apparmor = swarm_runtime::apparmor::is_enforced().then_some("name=apparmor");
    apparmor.into_iter().chain(["name=seccomp,profile=builtin"]).collect()
}

/// Adds the fields that say which limits containers can have on this node.
fn with_limits(mut info: Value) -> Value {
    let Features { cpu, cpuset, memory, swap, pids } = Features::here();
    for (name, has) in [
        ("MemoryLimit", memory),
        ("SwapLimit", swap),
        ("CpuCfsPeriod", cpu),
        ("CpuCfsQuota", cpu),
        ("CPUShares", cpu),
        ("CPUSet", cpuset),
        ("PidsLimit", pids),
        ("OomKillDisable", false),
    ] {
        info[name] = Value::Bool(has);
    }
    info
}
