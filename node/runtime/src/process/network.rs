//! Adds and removes the interface of a task in the networks of the cluster.
//!
//! If the task's program runs directly on the host, without a container, this file also gives the program its own
//! network namespace. The program then gets configuration files that point it to the DNS server in that namespace.

use std::fs;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;

use rustix::io::Errno;
use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_change, unmount,
};
use rustix::thread::{ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces};
use swarm_file::system_text;
use swarm_network::control::{Client, Status};
use swarm_network::requirements::missing_features;

use super::isolate::{set_loopback_up, unshare};
use super::launch_record::LaunchRecord;
use crate::{Failure, Interface, MAC_VARIABLE, container};

/// The host's files that programs use to look up names.
const FILES: [&str; 4] =
    ["/etc/hosts", "/etc/resolv.conf", "/etc/nsswitch.conf", "/var/run/nscd/socket"];
/// The number of entries at the start of `FILES` that the host must have. The other entries are replaced only if
/// they exist.
const NEEDED: usize = 2;

/// The temporary mount point of the file system that holds the replacement files.
const STAGE: &str = "/proc";

/// Checks that the data plane in `data_plane` can connect a task. Blocking.
///
/// # Errors
/// When the data plane is not ready, or cannot run on this kernel.
pub(super) fn check(data_plane: &Path) -> Result<(), Failure> {
    verdict(Client::new(data_plane).status(), missing_features)
}

/// Calls `missing` only if the data plane is down. The test is slow, and a running data plane may not need the
/// missing feature.
fn verdict(
    status: Option<Status>,
    missing: impl FnOnce() -> Option<String>,
) -> Result<(), Failure> {
    let state = match status {
        Some(status) if !status.lacks_rules => return Ok(()),
        Some(Status { problems, .. }) if problems.is_empty() => "has no rules yet".to_owned(),
        Some(Status { problems, .. }) => format!("has no rules yet: {}", problems.join("; ")),
        None => match missing() {
            Some(why) => return Err(Failure::NetworksUnsupported { why }),
            None => "does not answer yet".to_owned(),
        },
    };
    Err(Failure::NodeNotReady { why: format!("the data plane of this node's networks {state}") })
}

/// Asks the data plane to add the task's interface to the network namespace of this process. Does nothing if the
/// task is in no cluster network.
///
/// # Errors
/// When the data plane does not respond, or refuses the request.
pub(super) fn connect(launch: &LaunchRecord) -> io::Result<()> {
    let Some(Interface { addresses, data_plane }) = &launch.interface else { return Ok(()) };
    Client::new(data_plane).attach(launch.task, addresses.clone())?;
    launch.variable(MAC_VARIABLE).map_or(Ok(()), swarm_network::set_mac)
}

/// Removes the interface of an ended task. The interface usually disappears with the task's network namespace, but
/// another container may keep that namespace alive. If the interface stayed, that container would get the packets
/// for the next task with the same address. Blocking.
pub(super) fn disconnect(launch: &LaunchRecord) {
    let Some(Interface { data_plane, .. }) = &launch.interface else { return };
    if let Err(error) = Client::new(data_plane).detach(launch.task) {
        tracing::warn!(task_id = %launch.task, %error, "cannot remove the interface of the task");
    }
}

/// Enters a new network namespace, if the task is in a cluster network. Runs in the forked child that then
/// executes the task's program on the host.
///
/// # Errors
/// When the kernel or the data plane refuses.
pub(super) fn enter(launch: &LaunchRecord) -> io::Result<()> {
    let Some(interface) = &launch.interface else { return Ok(()) };
    unshare(UnshareFlags::NEWNS | UnshareFlags::NEWNET)?;
    // Mounts that the host adds later still appear in this namespace.
    mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
    set_loopback_up()?;
    connect(launch)?;
    let name = launch.hostname.as_deref().unwrap_or_default();
    let file = |path: &'static str| {
        // The nscd socket is replaced by an empty file, so that programs do not use the host's name cache.
        let old = system_text::read(path).unwrap_or_default();
        (path, container::file_of_program(interface, name, path, &old))
    };
    let exists = |(at, path): &(usize, &str)| *at < NEEDED || Path::new(path).exists();
    let files = FILES.into_iter().enumerate().filter(exists).map(|(_, path)| file(path));
    replace(&files.collect::<Vec<_>>())
}

/// Joins the network namespace of the task's program. Also joins the program's mount namespace, in order to see
/// the same files.
///
/// # Errors
/// When the kernel refuses.
pub(super) fn share(launch: &LaunchRecord, program: &OwnedFd) -> Result<(), Errno> {
    match launch.interface {
        Some(_) => {
            let kinds = ThreadNameSpaceType::NETWORK | ThreadNameSpaceType::MOUNT;
            move_into_thread_name_spaces(program.as_fd(), kinds)
        }
        None => Ok(()),
    }
}

/// Mounts replacements over the host's files, visible only to this process and its children.
fn replace(files: &[(&'static str, String)]) -> io::Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount("files", STAGE, "tmpfs", flags, Some(c"mode=755,size=1m"))?;
    for (at, (path, text)) in files.iter().enumerate() {
        let file = Path::new(STAGE).join(at.to_string());
        fs::write(&file, text)?;
        mount_bind(&file, *path)?;
    }
    // The replacement files stay mounted after the temporary mount point is detached.
    Ok(unmount(STAGE, UnmountFlags::DETACH)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_rejected_if_the_kernel_cannot_run_a_data_plane() {
        let no_tun = || Some("the kernel lacks TUN devices".to_owned());
        let failure = verdict(None, no_tun).unwrap_err();
        assert!(failure.is_permanent());
        assert!(failure.to_line().ends_with("networks: the kernel lacks TUN devices"), "{failure}");
        verdict(Some(Status::default()), no_tun).unwrap();
    }

    #[test]
    fn a_task_waits_for_a_data_plane_that_is_down_or_has_no_rules() {
        for status in [None, Some(Status { lacks_rules: true, ..Status::default() })] {
            let failure = verdict(status, || None).unwrap_err();
            assert!(matches!(failure, Failure::NodeNotReady { .. }), "{failure}");
        }
    }
}
