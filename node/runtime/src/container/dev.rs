//! `/dev` of a container: a separate file system with the few devices that every program expects.

use std::fs;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, Uid, chownat, makedev, mknodat, openat, symlinkat,
};
use rustix::io::Errno;
use rustix::mount::MountAttrFlags;
use swarm_model::units::Bytes;

use super::devices::{self, Node};
use super::mounts::{PLAIN, again, attach, fresh};
use super::path_lookup::{self, Kind};
use super::sandbox::Sandbox;
use super::setup_error::{Of as _, Part, Result, place as at};
use super::spec::{Container, Owner};

/// Default size of `/dev/shm`.
const SHARED_MEMORY: u64 = 64 << 20;
const NODES: [(&str, u32, u32); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];
const LINKS: [(&str, &str); 5] = [
    ("/proc/self/fd", "fd"),
    ("/proc/self/fd/0", "stdin"),
    ("/proc/self/fd/1", "stdout"),
    ("/proc/self/fd/2", "stderr"),
    ("pts/ptmx", "ptmx"),
];

/// Mounts `/dev`. `terminal` is the program's terminal as a path on the host. If `shared_memory` is given, it is
/// the `/dev/shm` of another container, and this container shares it. The umask must be 0.
pub(super) fn mount(
    root: &OwnedFd,
    spec: &Container,
    terminal: Option<&Path>,
    shared_memory: Option<&OwnedFd>,
) -> Result {
    let dev = own(root, &spec.sandbox).of(Part::Dev)?;
    if let Some(terminal) = terminal {
        console(&dev, terminal).of(Part::Dev)?;
    }
    if spec.privileged {
        for node in devices::all().of(Part::Dev)? {
            make(&dev, &node, &spec.sandbox).of(Part::Dev)?;
        }
    }
    for (index, device) in spec.devices.iter().enumerate() {
        let part = Part::Device(at(index));
        for node in devices::nodes(device).of(part)? {
            make(&dev, &node, &spec.sandbox).of(part)?;
        }
    }
    let size = shared_memory_size(spec.shm_size).to_string();
    let on = path_lookup::own(&dev, "shm").of(Part::Dev)?;
    let shm = match shared_memory {
        Some(shared) => return attach(shared, on).of(Part::Dev),
        // The trailing dot makes the kernel follow `/dev/shm` if it is a link to `/run/shm`.
        None if spec.sharing().ipc == Some(Owner::Host) => again(CWD, "/dev/shm/."),
        None => fresh("tmpfs", &[("mode", "1777"), ("size", &size)], PLAIN),
    };
    attach(shm.of(Part::Dev)?, on).of(Part::Dev)
}

/// The size of `/dev/shm` in bytes. As in Docker, 0 means the default. The kernel would take it as no limit.
fn shared_memory_size(asked: Option<Bytes>) -> u64 {
    asked.filter(|size| size.0 > 0).map_or(SHARED_MEMORY, |size| size.0)
}

fn own(root: &OwnedFd, sandbox: &Sandbox) -> rustix::io::Result<OwnedFd> {
    let (nosuid, noexec) = (MountAttrFlags::MOUNT_ATTR_NOSUID, MountAttrFlags::MOUNT_ATTR_NOEXEC);
    // Without `noexec`, as in Docker: some programs map a device, such as `/dev/zero`, as executable memory.
    let dev = fresh("tmpfs", &[("mode", "755"), ("size", "64m")], nosuid)?;
    attach(&dev, path_lookup::own(root, "dev")?)?;
    for (name, major, minor) in NODES {
        let kind = FileType::CharacterDevice;
        match mknodat(&dev, name, kind, Mode::from_raw_mode(0o666), makedev(major, minor)) {
            // Devices cannot be created when running inside another container, so mount the host's devices
            // instead.
            Err(Errno::PERM) => borrow(&dev, name, &Path::new("/dev").join(name))?,
            made => made?,
        }
    }
    for (to, name) in LINKS {
        symlinkat(to, &dev, name)?;
    }
    // All containers of the node share `kernel.pty.max`.
    let most = sandbox.tenant.map(|_| ("max", "128"));
    let tty_group = sandbox.host_id(5).to_string();
    let terminals =
        [("newinstance", ""), ("ptmxmode", "0666"), ("mode", "0620"), ("gid", tty_group.as_str())];
    attach(
        fresh("devpts", &[&terminals[..], most.as_slice()].concat(), nosuid | noexec)?,
        path_lookup::own(&dev, "pts")?,
    )?;
    attach(fresh("mqueue", &[], PLAIN)?, path_lookup::own(&dev, "mqueue")?)?;
    Ok(dev)
}

/// Provides the program's terminal under the name that login programs expect.
fn console(dev: &OwnedFd, terminal: &Path) -> rustix::io::Result<()> {
    borrow(dev, "console", terminal)
}

/// Mounts a file of the host's `/dev` as `name`.
fn borrow(dev: &OwnedFd, name: &str, path: &Path) -> rustix::io::Result<()> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    openat(dev, name, flags, Mode::from_raw_mode(0o600))?;
    let device = openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let on = openat(dev, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
    attach(again(device, "")?, on)
}

/// Creates a requested device.
fn make(dev: &OwnedFd, node: &Node, sandbox: &Sandbox) -> rustix::io::Result<()> {
    let Node { target, is_block, number, mode, uid, gid, .. } = node;
    if let Some(above) = target.parent().filter(|above| !above.as_os_str().is_empty()) {
        path_lookup::made(dev, above, Kind::Directory)?;
    }
    let kind = if *is_block { FileType::BlockDevice } else { FileType::CharacterDevice };
    match mknodat(dev, target, kind, Mode::from_raw_mode(*mode), *number) {
        // The device exists already, as one of the default ones.
        Err(Errno::EXIST) => return Ok(()),
        made => made?,
    }
    let (uid, gid) = (Uid::from_raw(sandbox.host_id(*uid)), Gid::from_raw(sandbox.host_id(*gid)));
    chownat(dev, target, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)
}

/// The path of a terminal on the host.
pub(crate) fn terminal_path(terminal: impl AsFd) -> std::io::Result<std::path::PathBuf> {
    use std::os::fd::AsRawFd as _;
    fs::read_link(format!("/proc/self/fd/{}", terminal.as_fd().as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_memory_of_size_zero_has_the_default_size() {
        let sizes = [None, Some(Bytes(0)), Some(Bytes(4096))].map(shared_memory_size);
        assert_eq!(sizes, [SHARED_MEMORY, SHARED_MEMORY, 4096]);
    }
}
