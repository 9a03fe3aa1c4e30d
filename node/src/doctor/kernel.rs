//! Checks whether the kernel has the features for starting tasks, their supervisors and containers.

use std::io;

use rustix::io::Errno;
use rustix::process::{PidfdFlags, geteuid, getpid, pidfd_open};
use swarm_gate::remote::finding::Finding;

/// The first kernel that starts a program inside its cgroup (`clone3` with `CLONE_INTO_CGROUP`). With older
/// kernels, a program could fork before it is in its cgroup.
const INTO_CGROUP: (u32, u32) = (5, 7);
/// The first kernel in which a process can join the namespaces of another process through a pidfd (`setns`). With
/// older kernels, `swarm exec` and the commands of probes fail in tasks with private namespaces.
const JOIN_BY_PIDFD: (u32, u32) = (5, 8);
/// The first kernel that can change the attributes of a whole tree of mounts (`mount_setattr`).
const CONTAINERS: (u32, u32) = (5, 12);

fn release() -> String {
    rustix::system::uname().release().to_string_lossy().into_owned()
}

/// Whether this user can run containers on this machine.
pub(super) fn containers() -> Finding {
    judge_containers(&release(), geteuid().is_root())
}

fn judge_containers(release: &str, is_root: bool) -> Finding {
    const CHECK: &str = "containers";
    if version(release).is_some_and(|have| have < CONTAINERS) {
        let found = format!("Linux {release} cannot mount images: only `--runtime process` works");
        Finding::warn(CHECK, found, "run Linux 5.12 or later")
    } else if is_root {
        Finding::ok(CHECK, "images can be mounted")
    } else {
        let found = "only root can mount images: for this user, only `--runtime process` works";
        Finding::warn(CHECK, found, "run the daemon as root")
    }
}

pub(super) fn check() -> Finding {
    let release = release();
    let pidfd = pidfd_open(getpid(), PidfdFlags::empty()).map(drop);
    judge(&release, pidfd.map_err(|errno| (errno == Errno::NOSYS, io::Error::from(errno))))
}

/// Judges the kernel by its release and the result of `pidfd_open`. The `bool` in an error is true if the kernel
/// does not know the system call.
fn judge(release: &str, pidfd: Result<(), (bool, io::Error)>) -> Finding {
    const CHECK: &str = "kernel";
    match pidfd {
        Err((true, _)) => {
            let found = format!("Linux {release} has no pidfd_open");
            Finding::bad(CHECK, found, "run Linux 5.8 or later")
        }
        Err((false, error)) => {
            let found = format!("Linux {release} does not allow pidfd_open: {error}");
            Finding::bad(CHECK, found, "allow pidfd_open in the sandbox (seccomp) around swarm")
        }
        Ok(()) if version(release).is_some_and(|have| have < INTO_CGROUP) => {
            let found = format!("Linux {release} starts programs outside of their cgroup");
            Finding::warn(CHECK, found, "run Linux 5.8 or later")
        }
        Ok(()) if version(release).is_some_and(|have| have < JOIN_BY_PIDFD) => {
            let found = format!(
                "Linux {release} cannot run `swarm exec` and probes' commands in tasks with their own \
                 namespaces or host name"
            );
            Finding::warn(CHECK, found, "run Linux 5.8 or later")
        }
        Ok(()) => Finding::ok(CHECK, format!("Linux {release}")),
    }
}

fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn releases_are_read_and_compared_as_numbers() {
        assert_eq!(version("6.1.0-13-arm64"), Some((6, 1)));
        assert_eq!(version("5.10"), Some((5, 10)));
        assert_eq!(version("mine"), None);
        assert_eq!(judge("5.10.0", Ok(())).verdict, Verdict::Ok);
        assert_eq!(judge("5.8", Ok(())).verdict, Verdict::Ok);
        assert_eq!(judge("5.7.19", Ok(())).verdict, Verdict::Warn);
        assert_eq!(judge("5.6.19", Ok(())).verdict, Verdict::Warn);
        assert_eq!(judge("mine", Ok(())).verdict, Verdict::Ok);
    }

    #[test]
    fn a_missing_call_and_a_forbidden_one_have_different_fixes() {
        let old = judge("4.19", Err((true, Errno::NOSYS.into())));
        let sandboxed = judge("6.1", Err((false, Errno::PERM.into())));
        assert_eq!((old.verdict, sandboxed.verdict), (Verdict::Bad, Verdict::Bad));
        assert!(old.fix.contains("5.8") && sandboxed.fix.contains("seccomp"), "{sandboxed:?}");
    }

    #[test]
    fn containers_need_root_and_a_newer_kernel_than_processes() {
        let fix = |release, is_root| judge_containers(release, is_root).fix;
        assert_eq!(fix("5.12.0", true), "");
        assert_eq!(fix("5.10.0", true), "run Linux 5.12 or later");
        assert_eq!(fix("6.1.0", false), "run the daemon as root");
    }

    #[test]
    fn this_machine_is_fit_to_run_the_tests() {
        assert!(check().verdict < Verdict::Bad, "{:?}", check());
    }
}
