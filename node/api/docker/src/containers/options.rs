//! Translates the parts of `HostConfig` that become [`StandaloneOptions`]: namespaces, CPUs and logs. Pure.

use swarm_manifest::docker::logging::{NO_DRIVERS, NO_OPTIONS, logging};
use swarm_model::units::Bytes;
use swarm_runtime::logs::LogLimits;
use swarm_runtime::standalone_options::StandaloneOptions;
use swarm_runtime::{Cpu, Owner, Sharing};

use super::ignored::warning;
use super::request::{Host, Logging, Request};
use crate::error::Error;

/// The log drivers of Docker that send the output elsewhere.
const OTHER_DRIVERS: [&str; 7] =
    ["awslogs", "fluentd", "gcplogs", "gelf", "journald", "splunk", "syslog"];
/// The minimum size at which the node rotates a log file.
const LOG_FILE_MIN: Bytes = Bytes(128 << 10);

/// The options for `request`. References to other containers are not resolved yet: they still have the names that
/// the client gave.
pub(super) fn from_request(
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<StandaloneOptions, Error> {
    let host = &request.host_config;
    let (sharing, log) = (sharing(request, warnings)?, log(&host.log_config, warnings)?);
    let mut options = StandaloneOptions { sharing, log, ..StandaloneOptions::default() };
    share_cpus(&mut options.cpu, host)?;
    check_swap(host, host.memory, warnings);
    match host.isolation.as_str() {
        "" | "default" => Ok(options),
        other => Err(Error::invalid(format!("invalid isolation '{other}' on linux"))),
    }
}

fn owner(field: &str, mode: &str) -> Result<Option<Owner>, Error> {
    match mode.split_once(':') {
        None if mode.is_empty() => Ok(None),
        None if mode == "host" => Ok(Some(Owner::Host)),
        Some(("container", name)) if !name.is_empty() => {
            Ok(Some(Owner::Container(name.to_owned())))
        }
        None | Some(_) => Err(Error::invalid(format!("invalid {field} mode: {mode}"))),
    }
}

fn sharing(request: &Request, warnings: &mut Vec<String>) -> Result<Sharing, Error> {
    let host = &request.host_config;
    let ipc = match host.ipc_mode.as_str() {
        "private" | "shareable" => "",
        "none" => {
            warnings.push(warning("IpcMode", "every container has a /dev/shm"));
            ""
        }
        other => other,
    };
    match host.cgroupns_mode.as_str() {
        "" | "private" => {}
        "host" => warnings.push(warning("CgroupnsMode", "containers only see their own cgroups")),
        other => return Err(Error::invalid(format!("invalid cgroup namespace mode: {other}"))),
    }
    let host_uts = match (host.uts_mode.as_str(), request.hostname.is_empty()) {
        ("", _) => false,
        ("host", true) => true,
        ("host", false) => {
            return Err(Error::invalid("conflicting options: hostname and the UTS mode"));
        }
        (other, _) => return Err(Error::invalid(format!("invalid UTS mode: {other}"))),
    };
    let network =
        host.network_mode.strip_prefix("container:").filter(|_| !request.network_disabled);
    if network.is_some() {
        let dns = [&host.dns, &host.dns_search, &host.dns_options];
        let own = [
            ("port publishing", host.publish_all_ports || !host.port_bindings.is_empty()),
            ("dns", dns.iter().any(|list| !list.is_empty())),
            ("custom host-to-IP mapping", !host.extra_hosts.is_empty()),
            ("links", !host.links.is_empty()),
        ];
        if let Some((what, _)) = own.iter().find(|(_, is_set)| *is_set) {
            let message =
                format!("conflicting options: {what} and the container type network mode");
            return Err(Error::invalid(message));
        }
    }
    let (pid, ipc) = (owner("PID", &host.pid_mode)?, owner("IPC", ipc)?);
    Ok(Sharing { network: network.map(str::to_owned), pid, ipc, host_uts })
}

/// Applies the CPU weight and the CPU set if `host` has them, and leaves the other settings unchanged.
pub(super) fn share_cpus(cpu: &mut Cpu, host: &Host) -> Result<(), Error> {
    if host.cpu_shares > 0 {
        cpu.shares = Some(host.cpu_shares.clamp(2, 262_144));
    }
    if !host.cpuset_cpus.is_empty() {
        let set = &host.cpuset_cpus;
        let mut numbers = set.split(',').flat_map(|range| range.splitn(2, '-'));
        if numbers.any(|number| number.parse::<u16>().is_err()) {
            return Err(Error::invalid(format!(
                "Invalid value {set} for cpuset cpus: write it like 0-2,5"
            )));
        }
        cpu.set = Some(set.clone());
    }
    Ok(())
}

/// Warns about settings for swap. A `memory` limit always includes swap.
pub(super) fn check_swap(host: &Host, memory: u64, warnings: &mut Vec<String>) {
    if host.memory_swap != 0 && u64::try_from(host.memory_swap) != Ok(memory) {
        warnings.push(warning("MemorySwap", "the memory limit includes swap"));
    }
    if host.memory_swappiness.is_some_and(|percent| percent >= 0) {
        warnings.push(warning("MemorySwappiness", "swarm has no such setting"));
    }
}

fn log(wanted: &Logging, warnings: &mut Vec<String>) -> Result<Option<LogLimits>, Error> {
    let driver = wanted.driver.as_str();
    let found = logging(driver, &wanted.config).map_err(Error::invalid)?;
    if found.is_remote && !OTHER_DRIVERS.contains(&driver) {
        return Err(Error::invalid(format!(
            "logger: no log driver named '{driver}' is registered"
        )));
    }
    warnings.extend(found.is_remote.then(|| warning("LogConfig", NO_DRIVERS)));
    let ignored = found.ignored.iter();
    warnings.extend(ignored.map(|name| warning(&format!("LogConfig.Config.{name}"), NO_OPTIONS)));
    if found.rotation.is_some_and(|it| it.file_size < LOG_FILE_MIN) {
        warnings.push("the log option max-size is raised to its minimum of 128k".to_owned());
    }
    Ok(found.rotation.map(LogLimits::from))
}
