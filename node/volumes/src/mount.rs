//! Mounts the file system of a volume, with the options of Docker's `local` driver.
//!
//! The kernel mounts it, so the node needs no helper like `mount.nfs`. A call blocks for minutes if a server is
//! silent.

use std::ffi::CString;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use rustix::io::Errno;
use rustix::mount::{self, MountFlags, MountPropagationFlags, UnmountFlags};
use swarm_model::file_system::FileSystem;

use crate::mount_points::local_locks_note;

/// The options that are flags of the system call: the option that sets each flag, and the one that clears it.
const FLAGS: [(&str, &str, MountFlags); 11] = [
    ("ro", "rw", MountFlags::RDONLY),
    ("nosuid", "suid", MountFlags::NOSUID),
    ("nodev", "dev", MountFlags::NODEV),
    ("noexec", "exec", MountFlags::NOEXEC),
    ("sync", "async", MountFlags::SYNCHRONOUS),
    ("dirsync", "", MountFlags::DIRSYNC),
    ("noatime", "atime", MountFlags::NOATIME),
    ("nodiratime", "diratime", MountFlags::NODIRATIME),
    ("relatime", "norelatime", MountFlags::RELATIME),
    ("strictatime", "nostrictatime", MountFlags::STRICTATIME),
    ("lazytime", "nolazytime", MountFlags::LAZYTIME),
];
/// The options of `/etc/fstab` that the kernel does not read.
const NOT_FOR_KERNEL: [&str; 7] = ["defaults", "nofail", "_netdev", "auto", "noauto", "bg", "fg"];
/// Asks for the newest version of NFS that the server has, as `mount.nfs` does.
const ANY_VERSION: &str = "vers=auto";
const WITHOUT_LOCKS: &str = "vers=3,nolock";

/// Why a file system was not mounted. No message has the options, which may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MountError {
    /// The server cannot be reached. A later attempt may succeed.
    #[error("{0}")]
    Unreachable(String),
    /// The node lacks the disk or the directory.
    #[error("{0}")]
    Missing(String),
    /// The kernel or the server refuses the mount.
    #[error("{0}")]
    Refused(String),
}

/// The mount options, as the system call takes them.
#[derive(Debug, PartialEq, Eq)]
struct Options<'a> {
    flags: MountFlags,
    data: Vec<&'a str>,
}

impl<'a> Options<'a> {
    fn of(text: &'a str) -> Self {
        let (mut flags, mut data) = (MountFlags::empty(), Vec::new());
        // An empty part is kept: CIFS reads two commas in a password as one.
        for option in text.trim_matches(',').split(',') {
            let is_flag = |it: &&(&str, &str, MountFlags)| it.0 == option || it.1 == option;
            match FLAGS.iter().find(is_flag).filter(|_| !option.is_empty()) {
                Some((sets, _, flag)) => flags.set(*flag, *sets == option),
                None if NOT_FOR_KERNEL.contains(&option) || text.is_empty() => {}
                None => data.push(option),
            }
        }
        Self { flags, data }
    }

    /// The name or address of the server: the option `addr`, or else the host in `device`.
    fn server(&self, device: &'a str) -> Option<&'a str> {
        let named = |it: &&'a str| it.strip_prefix("addr=").or_else(|| it.strip_prefix("ip="));
        let in_device = match device.strip_prefix("//") {
            Some(rest) => rest.split('/').next(),
            None => device.split_once(":/").map(|(host, _path)| host),
        };
        let server = self.data.iter().find_map(named).or(in_device)?;
        Some(server.trim_matches(['[', ']'])).filter(|it| !it.is_empty())
    }
}

/// The device of `file_system` for messages, with its server.
pub fn source(file_system: &FileSystem) -> String {
    let FileSystem { device, options, .. } = file_system;
    let server = Options::of(options).server(device).filter(|_| device.starts_with(':'));
    format!("{}{device}", server.unwrap_or_default())
}

/// Whether the options of `file_system` forbid writes.
pub fn is_read_only(file_system: &FileSystem) -> bool {
    Options::of(&file_system.options).flags.contains(MountFlags::RDONLY)
}

/// Mounts `file_system` at the new directory `at`, unless something is mounted there. Only root can reach it.
///
/// # Errors
/// When the mount fails. The directory then does not exist, so no task can take it for the volume.
pub fn mount(file_system: &FileSystem, at: &Path) -> Result<(), MountError> {
    if file_system.is_bind() && !is_same(Path::new(&file_system.device), at) {
        // A disk has been mounted on the directory since, or taken away.
        unmount(at).ok();
    }
    if is_mounted(at) {
        // This asks the server, so a task waits here for a silent one, and not while it starts.
        match rustix::fs::statfs(at) {
            Err(Errno::STALE) => drop(unmount(at)),
            asked => return asked.map(drop).map_err(|error| explain(file_system, error)),
        }
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(at)
        .map_err(|error| MountError::Refused(format!("cannot create {}: {error}", at.display())))?;
    let mounted = match file_system.is_bind() {
        true => bind(file_system, at).map_err(|error| explain(file_system, error)),
        false => attach(file_system, at),
    };
    if mounted.is_err() {
        unmount(at).ok();
    }
    mounted
}

/// Removes the mount at `at` and its directory. Containers keep their own mounts of the file system.
///
/// # Errors
/// When the directory stays.
pub fn unmount(at: &Path) -> io::Result<()> {
    if is_mounted(at) {
        mount::unmount(at, UnmountFlags::DETACH)?;
    }
    fs::remove_file(local_locks_note(at)).ok();
    match fs::remove_dir(at) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Whether a file system is mounted at `at`. This asks no server.
fn is_mounted(at: &Path) -> bool {
    match statx(CWD, at, AtFlags::STATX_DONT_SYNC, StatxFlags::empty()) {
        Ok(about) => about.stx_attributes.contains(StatxAttributes::MOUNT_ROOT),
        Err(error) => error == Errno::STALE,
    }
}

fn is_same(one: &Path, other: &Path) -> bool {
    let identity = |path| rustix::fs::stat(path).map(|about| (about.st_dev, about.st_ino));
    identity(one) == identity(other)
}

fn bind(file_system: &FileSystem, at: &Path) -> Result<(), Errno> {
    mount::mount_bind_recursive(&*file_system.device, at)?;
    // Otherwise, the end of this mount would also unmount the file systems below the directory.
    mount::mount_change(at, MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
    let flags = Options::of(&file_system.options).flags;
    if flags.is_empty() { Ok(()) } else { mount::mount_remount(at, flags | MountFlags::BIND, "") }
}

fn attach(file_system: &FileSystem, at: &Path) -> Result<(), MountError> {
    let FileSystem { kind, device, options } = file_system;
    let options = Options::of(options);
    let mut data: Vec<String> = options.data.iter().map(|it| (*it).to_owned()).collect();
    if matches!(&**kind, "nfs" | "nfs4" | "cifs" | "smb3") {
        let missing =
            || MountError::Refused(format!("{device} names no server: add addr=SERVER to o"));
        let address = resolve(options.server(device).ok_or_else(missing)?)?;
        data.retain(|it| !it.starts_with("addr=") && !it.starts_with("ip="));
        data.insert(0, format!("addr={address}"));
    }
    let attempt = |version: &str| {
        let data: Vec<&str> =
            data.iter().map(|it| if it == ANY_VERSION { version } else { it }).collect();
        mount::mount(
            &**device,
            at,
            &**kind,
            options.flags,
            &*CString::new(data.join(",")).unwrap_or_default(),
        )
    };
    match options.data.contains(&ANY_VERSION) {
        true => {
            let version = negotiate(Path::new("/run/rpc.statd.pid").exists(), attempt);
            note_locks(version.map_err(|error| explain(file_system, error))?, file_system, at);
            Ok(())
        }
        false => attempt("").map_err(|error| explain(file_system, error)),
    }
}

/// Leaves a note for `swarm doctor` if the mount at `at` has local locks that its options have not asked for.
fn note_locks(version: &str, file_system: &FileSystem, at: &Path) {
    if version == WITHOUT_LOCKS && !Options::of(&file_system.options).data.contains(&"nolock") {
        fs::write(local_locks_note(at), source(file_system)).ok();
    }
}

/// Calls `attempt` with each version of NFS, until the server has one, and returns that version. Without
/// rpc.statd, each lock of version 3 would fail.
fn negotiate(
    has_statd: bool,
    attempt: impl Fn(&str) -> Result<(), Errno>,
) -> Result<&'static str, Errno> {
    for version in ["vers=4.2", "vers=4.1", "vers=4.0"] {
        match attempt(version) {
            Err(Errno::PROTONOSUPPORT | Errno::INVAL | Errno::NOENT | Errno::PERM) => {}
            done => return done.map(|()| version),
        }
    }
    let oldest = if has_statd { "vers=3" } else { WITHOUT_LOCKS };
    attempt(oldest).map(|()| oldest)
}

/// The address of `server`, because the kernel resolves no names. IPv4 comes first, as in Docker.
fn resolve(server: &str) -> Result<IpAddr, MountError> {
    let found = (server, 0).to_socket_addrs().into_iter().flatten().map(|it| it.ip());
    found.min_by_key(IpAddr::is_ipv6).ok_or_else(|| {
        MountError::Unreachable(format!("this node cannot resolve the name of the server {server}"))
    })
}

fn explain(file_system: &FileSystem, error: Errno) -> MountError {
    let (kind, device) = (&file_system.kind, source(file_system));
    let failed = format!("cannot mount {device}: {}", io::Error::from(error));
    let is_share = file_system.is_share();
    let remedy = match error {
        Errno::TIMEDOUT
        | Errno::CONNREFUSED
        | Errno::CONNRESET
        | Errno::CONNABORTED
        | Errno::HOSTUNREACH
        | Errno::HOSTDOWN
        | Errno::NETUNREACH
        | Errno::INPROGRESS
        | Errno::AGAIN
        | Errno::IO
            if is_share =>
        {
            return MountError::Unreachable(format!("{failed}; the server does not answer"));
        }
        Errno::NODEV => format!("the kernel of this node has no file system {kind}"),
        Errno::ACCESS | Errno::PERM | Errno::KEYREJECTED if is_share => {
            "the server refuses this node or the login".to_owned()
        }
        Errno::NOENT | Errno::NOTDIR if is_share => "the server has no such share".to_owned(),
        Errno::NOENT | Errno::NOTDIR | Errno::NXIO => {
            return MountError::Missing(format!("{failed}; this node does not have it"));
        }
        Errno::PROTONOSUPPORT | Errno::OPNOTSUPP if is_share => {
            "name a version that the server has in o, like vers=4 for NFS".to_owned()
        }
        _ => "check the options of the volume; `dmesg` on this node may name the cause".to_owned(),
    };
    MountError::Refused(format!("{failed}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_taken_out_of_the_options_and_the_last_one_wins() {
        let options = Options::of("ro,noatime,vers=4,rw,_netdev,password=a,,b,nosuid");
        assert_eq!(options.flags, MountFlags::NOATIME | MountFlags::NOSUID);
        assert_eq!(options.data.join(","), "vers=4,password=a,,b");
        assert_eq!(Options::of(""), Options { flags: MountFlags::empty(), data: Vec::new() });
    }

    #[test]
    fn oldest_version_of_nfs_keeps_its_locks_if_they_can_work() {
        for (has_statd, options) in [(true, "vers=3"), (false, "vers=3,nolock")] {
            assert_eq!(
                negotiate(has_statd, |it| if it == options {
                    Ok(())
                } else {
                    Err(Errno::PROTONOSUPPORT)
                }),
                Ok(options)
            );
        }
    }

    #[test]
    fn local_locks_are_reported_while_mounted_unless_they_were_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let (at, listed) =
            (dir.path().join("1"), || crate::mount_points::with_local_locks(dir.path()));
        let share = |options: &str| {
            let [kind, device, options] = ["nfs", "nas:/db", options].map(str::to_owned);
            FileSystem { kind, device, options }
        };
        note_locks("vers=3", &share(ANY_VERSION), &at);
        note_locks(WITHOUT_LOCKS, &share("nolock,vers=auto"), &at);
        assert!(listed().is_empty());
        note_locks(WITHOUT_LOCKS, &share(ANY_VERSION), &at);
        assert_eq!(listed(), ["nas:/db"]);
        unmount(&at).unwrap();
        assert!(listed().is_empty());
    }

    #[test]
    fn server_is_named_by_an_option_or_by_the_device() {
        for (options, device, expect) in [
            ("addr=nas,rw", ":/export", Some("nas")),
            ("addr=10.0.0.1", "//nas/share", Some("10.0.0.1")),
            ("", "//nas/share/below", Some("nas")),
            ("vers=4", "nas:/export", Some("nas")),
            ("", "[fd00::1]:/export", Some("fd00::1")),
            ("rw", ":/export", None),
        ] {
            assert_eq!(Options::of(options).server(device), expect, "{device}");
        }
    }
}
