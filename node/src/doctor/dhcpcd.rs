//! Checks whether dhcpcd would configure the host's interface to its containers.

use std::fs;
use std::path::Path;

use swarm_gate::remote::finding::Finding;

const CONFIG: &str = "/etc/dhcpcd.conf";
/// The pid files of a dhcpcd that manages all interfaces. A dhcpcd for one interface has that name in its file.
const PID_FILES: [&str; 2] = ["/run/dhcpcd/pid", "/run/dhcpcd.pid"];

/// A finding, if dhcpcd manages the interfaces of this machine.
pub(super) fn check() -> Option<Finding> {
    let is_running = PID_FILES.iter().any(|file| Path::new(file).exists());
    is_running.then(|| judge(&String::from_utf8_lossy(&fs::read(CONFIG).unwrap_or_default())))
}

fn judge(config: &str) -> Finding {
    const CHECK: &str = "dhcpcd";
    let (denied, allowed) =
        (patterns(config, "denyinterfaces"), patterns(config, "allowinterfaces"));
    if covers(&denied) || !(allowed.is_empty() || covers(&allowed)) {
        return Finding::ok(CHECK, "ignores the interface of container networks");
    }
    Finding::warn(
        CHECK,
        "configures the interface of container networks, and may move the default route there",
        format!("add `denyinterfaces swarm-*` at the top of {CONFIG}, and restart dhcpcd"),
    )
}

/// The interface patterns in all lines with `option`.
fn patterns<'a>(config: &'a str, option: &str) -> Vec<&'a str> {
    let lines =
        config.lines().filter_map(|line| line.split('#').next()?.trim().strip_prefix(option));
    lines.flat_map(|line| line.split([' ', '\t', ','])).filter(|it| !it.is_empty()).collect()
}

/// Whether one of `patterns` matches every name that begins with `swarm-`.
fn covers(patterns: &[&str]) -> bool {
    patterns.iter().filter_map(|it| it.strip_suffix('*')).any(|start| "swarm-".starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn dhcpcd_has_to_ignore_the_interface_of_containers() {
        for (config, expect) in [
            ("", Verdict::Warn),
            ("denyinterfaces veth* # swarm-*", Verdict::Warn),
            ("allowinterfaces *", Verdict::Warn),
            ("hostname\ndenyinterfaces veth*,swarm-*\n", Verdict::Ok),
            ("allowinterfaces eth0 wlan*", Verdict::Ok),
        ] {
            assert_eq!(judge(config).verdict, expect, "{config}");
        }
    }
}
