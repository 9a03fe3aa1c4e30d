//! Kernel parameters and resource limits of a container.

use std::collections::BTreeMap;
use std::fs;
use std::io;

use rustix::process::{Resource, Rlimit, setrlimit};

use super::sandbox::Sandbox;
use super::setup_error::{Of as _, Part, Result, place};
use super::spec::{Network, Ulimit};

/// The kernel parameters that belong to an IPC namespace. All parameters that start with `fs.mqueue.` belong to it
/// too.
const OF_IPC: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// The only parameter of a UTS namespace that may be set. The host name has an option of its own.
pub(super) const DOMAIN_NAME: &str = "kernel.domainname";
/// The range of groups that may use ICMP sockets.
const PING_GROUPS: &str = "net.ipv4.ping_group_range";

/// Docker's parameters for a new network namespace (moby, `daemon/oci_linux.go`): every user may listen on every
/// port, and may open ping sockets.
const NETWORK_DEFAULTS: [(&str, &str); 2] =
    [("net.ipv4.ip_unprivileged_port_start", "0"), (PING_GROUPS, "0 2147483647")];

const ULIMITS: [(&str, Resource); 16] = [
    ("as", Resource::As),
    ("core", Resource::Core),
    ("cpu", Resource::Cpu),
    ("data", Resource::Data),
    ("fsize", Resource::Fsize),
    ("locks", Resource::Locks),
    ("memlock", Resource::Memlock),
    ("msgqueue", Resource::Msgqueue),
    ("nice", Resource::Nice),
    ("nofile", Resource::Nofile),
    ("nproc", Resource::Nproc),
    ("rss", Resource::Rss),
    ("rtprio", Resource::Rtprio),
    ("rttime", Resource::Rttime),
    ("sigpending", Resource::Sigpending),
    ("stack", Resource::Stack),
];

/// Checks that a parameter belongs to the container's own namespaces.
///
/// # Errors
/// The reason why the parameter cannot be set in the container.
pub(super) fn check_sysctl(name: &str, network: Network) -> std::result::Result<(), String> {
    let is_odd = name.contains(['/', '\0']) || name.split('.').any(str::is_empty);
    let why = match network {
        _ if is_odd => "write the name like kernel.shmmax",
        _ if OF_IPC.contains(&name) || name.starts_with("fs.mqueue.") => return Ok(()),
        _ if name == DOMAIN_NAME => return Ok(()),
        _ if name == "kernel.hostname" => "set the container's host name instead",
        Network::None if name.starts_with("net.") => return Ok(()),
        Network::Host if name.starts_with("net.") => "it belongs to the host's network",
        Network::Host | Network::None => "it applies to the whole host",
    };
    Err(format!("sysctl {name} cannot be set for a container: {why}"))
}

/// Writes the parameters through the host's `/proc`. The kernel applies them to the namespaces of the writing
/// process.
pub(super) fn set_sysctls(sysctls: &BTreeMap<String, String>, sandbox: &Sandbox) -> Result {
    for (index, (name, value)) in sysctls.iter().enumerate() {
        // The host's root writes the value, so the kernel reads group ids as those of the host.
        let shifted = |word: &str| {
            word.parse().map_or_else(|_text| word.to_owned(), |id| sandbox.host_id(id).to_string())
        };
        let value = match name.as_str() {
            PING_GROUPS => value.split_whitespace().map(shifted).collect::<Vec<_>>().join(" "),
            _ => value.clone(),
        };
        set_sysctl(name, &value).of(Part::Sysctl(place(index)))?;
    }
    Ok(())
}

/// Sets the default parameters of a network namespace that this process has just created. The container's own
/// parameters are set later, so they replace the defaults.
pub(crate) fn set_network_defaults() {
    for (name, value) in NETWORK_DEFAULTS {
        // The container also starts without a default. The kernel may lack the parameter, and it refuses a range
        // of groups that the user namespace does not map.
        set_sysctl(name, value).ok();
    }
}

fn set_sysctl(name: &str, value: &str) -> io::Result<()> {
    fs::write(format!("/proc/sys/{}", name.replace('.', "/")), value)
}

fn resource(name: &str) -> Option<Resource> {
    ULIMITS.iter().find(|(known, _)| *known == name).map(|(_, resource)| *resource)
}

/// Checks that the limit exists.
///
/// # Errors
/// A message that lists the valid names.
pub(super) fn check_ulimit(limit: &Ulimit) -> std::result::Result<(), String> {
    if resource(&limit.name).is_some() {
        return Ok(());
    }
    let names: Vec<_> = ULIMITS.iter().map(|(name, _)| *name).collect();
    Err(format!("ulimit {} does not exist; valid names are {}", limit.name, names.join(", ")))
}

/// Sets the limits of this process and its descendants.
pub(super) fn set_ulimits(ulimits: &[Ulimit]) -> Result {
    for (index, limit) in ulimits.iter().enumerate() {
        let part = Part::Ulimit(place(index));
        let resource = resource(&limit.name).ok_or(io::ErrorKind::InvalidInput).of(part)?;
        setrlimit(resource, Rlimit { current: limit.soft, maximum: limit.hard }).of(part)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_of_the_container_s_own_namespaces_are_set() {
        let check = |name: &str, network, expect: Option<&str>| {
            let found = check_sysctl(name, network);
            match expect {
                None => assert_eq!(found, Ok(()), "{name}"),
                Some(why) => assert!(found.as_ref().is_err_and(|it| it.contains(why)), "{found:?}"),
            }
        };
        check("kernel.shmmax", Network::Host, None);
        check("kernel.domainname", Network::Host, None);
        check("kernel.hostname", Network::Host, Some("host name instead"));
        check("fs.mqueue.msg_max", Network::Host, None);
        check("net.core.somaxconn", Network::None, None);
        check("net.core.somaxconn", Network::Host, Some("host's network"));
        check("kernel.core_pattern", Network::None, Some("whole host"));
        check("net/../kernel.core_pattern", Network::None, Some("write the name"));
        check("net...kernel.core_pattern", Network::None, Some("write the name"));
    }
}
