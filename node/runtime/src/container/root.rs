//! The root file system: the image's layers with a writable layer of the task on top.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use rustix::fs::{Mode, OFlags, open};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MountFlags, UnmountFlags, mount, unmount};
use rustix::process::{chdir, fchdir, pivot_root};

use super::Site;
use super::check::LAYERS_MAX;
use super::kernel::MountChange;
use super::mounts::{again, attach, change_mount, fresh};
use super::remove::remove;
use super::spec::{Access, Container};
use super::users::UserNamespace;

/// The writable layer, and the overlayfs work directory beside it. Both are in the directory that [`writable`]
/// returns. Only root has access to that directory, because the layer may contain set-user-ID programs.
pub(crate) const UPPER: &str = "upper";
const WORK: &str = "work";

/// The directory with the writable layer, for the task with the run directory `dir`.
pub(super) fn writable<'a>(dir: &'a Path, container: &'a Container) -> &'a Path {
    container.kept.as_ref().map_or(dir, |kept| &kept.dir)
}

/// Creates the writable layer of a standalone container, unless it exists. The caller holds the lock on `dir`.
pub(crate) fn prepare_kept(dir: &Path, container: &Container) -> io::Result<()> {
    let work = dir.join(WORK);
    if work.exists() {
        // A `volatile` mount leaves a marker here, and the kernel refuses to mount a layer with that marker.
        return remove(&work.join("work/incompat"));
    }
    // The work directory is created last. If it is missing, any existing layer is the empty leftover of an
    // interrupted attempt, so removing the layer is safe.
    remove(&dir.join(UPPER))?;
    make_writable(dir, container)
}

/// Creates the writable layer in the task's run directory. Does nothing if the layer is kept elsewhere (see
/// [`prepare_kept`]) or is in memory (see [`mount_root`]).
pub(crate) fn prepare(dir: &Path, container: &Container) -> io::Result<()> {
    if container.kept.is_some() {
        return Ok(());
    }
    if container.memory.is_none() { make_writable(dir, container) } else { Ok(()) }
}

fn make_writable(dir: &Path, container: &Container) -> io::Result<()> {
    let upper = dir.join(UPPER);
    DirBuilder::new().mode(0o700).create(&upper)?;
    own_root(&upper, container)?;
    DirBuilder::new().mode(0o700).create(dir.join(WORK))
}

fn own_root(upper: &Path, container: &Container) -> io::Result<()> {
    // The container's `/` gets its mode and owner from the writable layer.
    let Access { mode, uid, gid } = match (container.root, container.layers.first()) {
        (Some(root), _) => root,
        (None, None) => return Ok(()),
        (None, Some(top)) => {
            let top = fs::metadata(top)?;
            Access { mode: top.mode(), uid: top.uid(), gid: top.gid() }
        }
    };
    chown(upper, Some(uid), Some(gid))?;
    fs::set_permissions(upper, fs::Permissions::from_mode(mode & 0o7777))
}

/// Like [`prepare`], but for a container that may have run before. The container gets a new writable layer,
/// because each layer is mounted only once.
pub(crate) fn prepare_anew(dir: &Path, container: &Container) -> io::Result<()> {
    remove(dir)?;
    DirBuilder::new().mode(0o700).create(dir)?;
    prepare(dir, container)
}

/// A detached, read-only mount of a writable layer, with device nodes disabled. Readers of the layer need such a
/// mount, because a running program may replace a file with a device node just before the file is opened.
pub(crate) fn without_devices(layer: &Path) -> rustix::io::Result<OwnedFd> {
    let mount = again(open(layer, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?, "")?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_RDONLY;
    change_mount(&mount, MountChange::set(attributes), false)?;
    Ok(mount)
}

/// Mounts the container's root on top of the task's run directory. The mount stays at that path until this process
/// switches to the new root.
///
/// With `users`, the container's root owns all files that this process creates from now on.
pub(super) fn mount_root(
    site: &Site<'_>,
    spec: &Container,
    attributes: MountAttrFlags,
    users: Option<&UserNamespace>,
) -> io::Result<OwnedFd> {
    let dir = site.dir;
    let open_dir =
        |path: &Path| open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    if let Some(size) = spec.memory {
        let size = size.0.to_string();
        let memory = fresh("tmpfs", &[("mode", "700"), ("size", &size)], attributes)?;
        attach(memory, open_dir(dir)?)?;
        make_writable(dir, spec)?;
    }
    let mut lower =
        spec.layers.iter().map(|layer| open_dir(layer)).collect::<Result<Vec<_>, _>>()?;
    if lower.len() < LAYERS_MAX {
        lower.extend(site.mount_points.and_then(|layer| open_dir(layer).ok()));
    }
    let above = writable(dir, spec);
    if let Some(users) = users {
        lower = lower.iter().map(|layer| users.cover(layer)).collect::<io::Result<_>>()?;
        users.cover(&open_dir(above)?)?;
        // overlayfs writes to the layer with the ids of the process that mounts it.
        users.own_new_files()?;
    }
    let (upper, work) = (open_dir(&above.join(UPPER))?, open_dir(&above.join(WORK))?);
    // Layers are passed by descriptor. This keeps the paths short enough for the kernel, and avoids any colons in
    // the real paths.
    let name = |of: &OwnedFd| format!("/proc/self/fd/{}", of.as_raw_fd());
    let lower: Vec<String> = lower.iter().map(name).collect();
    let (upper, work) = (name(&upper), name(&work));
    let mut options: Vec<(&str, &str)> = lower.iter().map(|it| ("lowerdir+", &**it)).collect();
    options.extend([("upperdir", upper.as_str()), ("workdir", work.as_str())]);
    options.extend(PLAIN_LAYERS);
    // A layer that is removed with its task needs no syncs.
    let is_volatile = spec.kept.as_ref().is_none_or(|kept| kept.is_volatile);
    options.extend(is_volatile.then_some(("volatile", "")));
    match fresh("overlay", &options, attributes) {
        Ok(root) => {
            attach(&root, open_dir(dir)?)?;
            Ok(root)
        }
        // Before Linux 6.8, layers cannot be given one by one.
        Err(Errno::INVAL) => mount_at_once(dir, &lower, &upper, &work, is_volatile, attributes),
        Err(error) => Err(error.into()),
    }
}

/// Mount options that keep the layers of an image from referring to files of other layers.
const PLAIN_LAYERS: [(&str, &str); 2] = [("metacopy", "off"), ("redirect_dir", "nofollow")];

fn mount_at_once(
    at: &Path,
    lower: &[String],
    upper: &str,
    work: &str,
    is_volatile: bool,
    attributes: MountAttrFlags,
) -> io::Result<OwnedFd> {
    let lower = lower.join(":");
    let volatile = if is_volatile { "volatile," } else { "" };
    let options = format!(
        "lowerdir={lower},upperdir={upper},workdir={work},{volatile}metacopy=off,redirect_dir=nofollow\0"
    );
    let options = std::ffi::CString::from_vec_with_nul(options.into_bytes());
    let options = options.map_err(|_nul| io::ErrorKind::InvalidInput)?;
    let flags = match attributes.contains(MountAttrFlags::MOUNT_ATTR_NODEV) {
        true => MountFlags::NODEV,
        false => MountFlags::empty(),
    };
    mount("overlay", at, "overlay", flags, Some(options.as_c_str()))?;
    Ok(open(at, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?)
}

/// Makes `root` the root of this process's mount namespace, and detaches all other mounts.
pub(super) fn enter(root: &OwnedFd) -> rustix::io::Result<()> {
    fchdir(root)?;
    pivot_root(".", ".")?;
    // The old root is now mounted on top of the new one.
    unmount(".", UnmountFlags::DETACH)?;
    chdir("/")
}
