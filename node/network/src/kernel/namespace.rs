//! Network namespaces with names, as `ip netns` shows them.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::thread;

use rustix::fs::fstatfs;
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};

/// The directory in which `ip netns` looks.
pub(crate) const NAMES: &str = "/run/netns";
/// The file system of namespaces: `NSFS_MAGIC`.
const NAMESPACES: u32 = 0x6e73_6673;

/// A network namespace that exists until it is removed, even if no process is in it.
#[derive(Debug)]
pub(crate) struct Namespace(File);

impl Namespace {
    /// Opens the namespace of this name, or creates it.
    pub(crate) fn named(name: &str) -> io::Result<Self> {
        let path = Path::new(NAMES).join(name);
        if let Ok(file) = File::open(&path)
            && is_namespace(&file)
        {
            return Ok(Self(file));
        }
        fs::create_dir_all(NAMES)?;
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o400).open(&path)?;
        let target = path.clone();
        on_own_thread(move || {
            unshare_network()?;
            Ok(mount_bind("/proc/thread-self/ns/net", &target)?)
        })?;
        Ok(Self(File::open(&path)?))
    }

    /// Whether this name exists.
    pub(crate) fn exists(name: &str) -> bool {
        Path::new(NAMES).join(name).exists()
    }

    /// Opens the namespaces whose names begin with `prefix`.
    pub(crate) fn all(prefix: &str) -> io::Result<Vec<Self>> {
        let entries = match fs::read_dir(NAMES) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.filter_map(Result::ok),
        };
        let own = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        let files = own.filter_map(|entry| File::open(entry.path()).ok());
        Ok(files.filter(is_namespace).map(Self).collect())
    }

    /// Removes the name of a namespace. The kernel destroys the namespace and its interfaces once no process uses
    /// the namespace.
    pub(crate) fn remove(name: &str) -> io::Result<()> {
        let path = Path::new(NAMES).join(name);
        match File::open(&path) {
            Ok(file) if is_namespace(&file) => unmount(&path, UnmountFlags::DETACH)?,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        }
        fs::remove_file(&path)
    }
}

impl AsFd for Namespace {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn is_namespace(file: &File) -> bool {
    fstatfs(file).is_ok_and(|of| u32::try_from(of.f_type).is_ok_and(|it| it == NAMESPACES))
}

/// Runs `work` in a network namespace. Sockets that `work` opens stay in that namespace.
pub(crate) fn within<T: Send>(
    namespace: impl AsFd + Sync,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_own_thread(|| {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        work()
    })
}

/// Runs `work` in a new network namespace, which is destroyed when `work` returns.
pub(crate) fn in_new_namespace<T: Send>(
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_own_thread(|| {
        unshare_network()?;
        work()
    })
}

/// Runs `work` on a temporary thread, so that switching the thread's namespace affects no other code.
fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread =
            thread::Builder::new().name("namespace".to_owned()).spawn_scoped(scope, work)?;
        thread
            .join()
            .unwrap_or_else(|_panic| Err(io::Error::other("the namespace thread panicked")))
    })
}

#[expect(unsafe_code, reason = "rustix marks unshare unsafe because of CLONE_FILES")]
fn unshare_network() -> rustix::io::Result<()> {
    // SAFETY: no file descriptors are unshared.
    unsafe { unshare_unsafe(UnshareFlags::NEWNET) }
}
