//! Rewrites `/etc/resolv.conf` of running containers, unless a container has edited the file.
//!
//! The file itself records whether it is unedited: the runtime sets the nanoseconds of its modification time to
//! [`MARK`], and any other write changes them. So the daemon keeps no state, and may restart at any time.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::time::{Duration, UNIX_EPOCH};

use rustix::mount::MountAttrFlags;

use super::etc;
use super::kernel::{MountChange, change_mount};
use super::mounted::{Home, Spot};
use super::mounts::again;
use super::spec::Dns;

/// The file's name in `/etc`, and on the container's stage.
pub(super) const NAME: &str = "resolv.conf";
/// The nanoseconds in the modification time of an unedited file.
const MARK: u32 = 535_353_535;

/// Marks a file as unedited. Its modification time becomes later than the second `after`, because Go's resolver
/// reloads the file only if that time has changed.
pub(super) fn mark(file: &File, after: i64) -> io::Result<()> {
    let seconds = file.metadata()?.mtime().max(after.saturating_add(1));
    file.set_modified(UNIX_EPOCH + Duration::new(u64::try_from(seconds).unwrap_or_default(), MARK))
}

/// The host's new resolver settings. Only a single-threaded process can use this type, because it switches mount
/// namespaces.
#[derive(Debug)]
pub(crate) struct NewResolver {
    home: Home,
    of_host: String,
    /// The device of the host's own file. That file has the mark too if the node itself runs in a container.
    host_device: Option<u64>,
}

impl NewResolver {
    /// `of_host` is the content of the host's file.
    pub(crate) fn new(of_host: String) -> io::Result<Self> {
        let host_device = fs::metadata("/etc/resolv.conf").ok().map(|file| file.dev());
        Ok(Self { home: Home::open()?, of_host, host_device })
    }

    /// Updates the file in one mount namespace. `dns` has the container's own settings, which take precedence.
    pub(crate) fn apply(&self, namespace: &OwnedFd, dns: &Dns) -> io::Result<()> {
        let copy_mount = || match self.home.find_with_path(&Spot::File(NAME.to_owned()))? {
            Some((found, _path)) => Ok(Some(File::from(again(found, "")?))),
            None => Ok(None),
        };
        let Some(mount) = self.home.away(namespace, copy_mount)? else { return Ok(()) };
        let before = mount.metadata()?;
        let is_unedited = before.is_file() && before.mtime_nsec() == i64::from(MARK);
        if !is_unedited || Some(before.dev()) == self.host_device {
            return Ok(());
        }
        // Only this copy of the mount becomes writable. A read-only container keeps its read-only mount.
        let writable = MountChange::default().without(MountAttrFlags::MOUNT_ATTR_RDONLY);
        change_mount(&mount, writable, false)?;
        // Without `O_NONBLOCK`, a program with a lease on the file could delay all other containers.
        let file = File::options()
            .read(true)
            .write(true)
            .custom_flags(libc::O_NONBLOCK)
            .open(format!("/proc/self/fd/{}", mount.as_raw_fd()))?;
        let text = etc::resolver(dns, &self.of_host);
        let (length, mut old) = (text.len() as u64, Vec::new());
        (&file).take(length + 1).read_to_end(&mut old)?;
        if old == text.as_bytes() {
            return Ok(());
        }
        // Truncate last, so that no program finds an empty file. Mark the file even after a failed write, so that
        // the next update tries again.
        let written = file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_len(length));
        written.and(mark(&file, before.mtime()))
    }
}
