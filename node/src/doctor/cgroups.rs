//! Checks whether tasks get cgroups. Without cgroups, tasks with resource limits are refused, and the processes
//! that a task leaves behind can only be found by their session id. Programs must then also listen directly on
//! their published ports, because the translation to other ports needs cgroups.

use swarm_gate::remote::finding::Finding;
use swarm_runtime::cgroup::{Cgroups, Limitable};

/// The start of the name of the temporary cgroups that the check creates. Several checks may run at once.
const TRIAL: &str = "swarm-doctor";

pub(super) fn check() -> [Finding; 2] {
    let name = format!("{TRIAL}-{}", std::process::id());
    let (can, root) = (Cgroups::trial(&name), rustix::process::geteuid().is_root());
    [judge(&can, root), ports(can.port_obstacle, root)]
}

fn ports(obstacle: Option<String>, root: bool) -> Finding {
    const CHECK: &str = "published ports";
    let Some(obstacle) = obstacle else {
        return Finding::ok(CHECK, "are translated to the ports on which programs listen");
    };
    let found = format!("programs must listen on the published ports directly, because {obstacle}");
    let fix = if root {
        "mount cgroup2, and run Linux 5.8 or later with CONFIG_CGROUP_BPF. If swarm runs in a container, give \
         that container CAP_BPF and CAP_NET_ADMIN. Alternatively, publish the ports on which the programs listen"
    } else {
        "run the daemon as root, or publish the ports on which the programs listen"
    };
    Finding::warn(CHECK, found, fix)
}

fn judge(can: &Limitable, root: bool) -> Finding {
    const CHECK: &str = "cgroups";
    let all = [("CPU", can.cpu), ("memory", can.memory), ("pids", can.pids)];
    let words = |wanted: bool| {
        let words: Vec<_> = all.iter().filter(|(_, has)| *has == wanted).map(|it| it.0).collect();
        words.join(", ")
    };
    let fix = if root {
        "mount cgroup2 at /sys/fs/cgroup, with the controllers cpu, memory and pids enabled (Raspberry Pi: \
         add cgroup_enable=memory to the line in /boot/firmware/cmdline.txt, and reboot)"
    } else {
        "run the daemon as root, or as a user in its own scope: `systemd-run --user --scope -p Delegate=yes \
         swarm …`. Run `loginctl enable-linger` first, or the daemon ends when you log out. A systemd user \
         service does not work, even with Delegate=yes"
    };
    match (can.kind, words(true), words(false)) {
        (None, _, _) => {
            let found = "no writable cgroup: tasks with limits are refused";
            Finding::warn(CHECK, found, fix)
        }
        (Some(kind), limited, unlimited) if !unlimited.is_empty() => {
            let limited = if limited.is_empty() { "nothing" } else { &limited };
            let found =
                format!("{kind} limits {limited}; tasks with limits of {unlimited} are refused");
            Finding::warn(CHECK, found, fix)
        }
        (Some(kind), limited, _) => Finding::ok(CHECK, format!("{kind}, limits {limited}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn missing_limits_are_reported_with_a_remedy() {
        let kind = Some("cgroup v2");
        let all = Limitable { kind, cpu: true, memory: true, pids: true, port_obstacle: None };
        assert_eq!(
            judge(&all, true),
            Finding::ok("cgroups", "cgroup v2, limits CPU, memory, pids")
        );
        let board = judge(&Limitable { memory: false, ..all }, true);
        assert_eq!(board.verdict, Verdict::Warn);
        assert!(board.found.contains("of memory are refused"), "{board:?}");
        assert!(board.fix.contains("cgroup_enable=memory"), "{board:?}");
        let user = judge(&Limitable::default(), false);
        assert!(user.found.contains("no writable cgroup") && user.fix.contains("root"), "{user:?}");
        let service = judge(&Limitable { kind: Some("cgroup v2"), ..Limitable::default() }, false);
        assert!(service.found.starts_with("cgroup v2 limits nothing"), "{service:?}");
        assert!(service.fix.contains("--scope -p Delegate=yes"), "{service:?}");
    }
    #[test]
    fn the_reason_why_ports_are_not_translated_is_reported() {
        assert_eq!(ports(None, true).verdict, Verdict::Ok);
        let old = ports(Some("the kernel has no BPF".to_owned()), true);
        assert_eq!(old.verdict, Verdict::Warn);
        assert!(old.found.ends_with("because the kernel has no BPF") && old.fix.contains("5.8"));
    }
}
