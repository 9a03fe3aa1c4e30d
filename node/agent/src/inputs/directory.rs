//! Writes the inputs of a task into memory. Blocking.
//!
//! Each version of a volume's files is a hidden directory. The link `..data` names the current one, and the
//! visible names are links through `..data`. One rename therefore changes all files. Programs that watch their
//! settings know this layout from the kubelet.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs::{self, DirBuilder, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use super::values::Files;

pub(super) const CURRENT: &str = "..data";
const NEXT: &str = "..data_tmp";

/// The user and the group of files, as the node sees them.
pub(super) type Owner = (u32, u32);

fn give(path: &Path, (uid, gid): Owner, mode: u32) -> io::Result<()> {
    chown(path, Some(uid), Some(gid))?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates the directory of a task, below one that only the daemon can enter.
pub(super) fn create(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o711).create(dir)?;
    dir.parent().map_or(Ok(()), |it| fs::set_permissions(it, Permissions::from_mode(0o700)))
}

/// On some machines, `/run` is on a disk, where no secret may go.
pub(super) fn is_in_memory(dir: &Path) -> bool {
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
    rustix::fs::statfs(dir).is_ok_and(|it| it.f_type == TMPFS_MAGIC)
}

/// Mounts memory at `dir`, unless an earlier run of the task has done so.
pub(super) fn mount_memory(
    dir: &Path,
    size: Option<u64>,
    owner: Owner,
    mode: u32,
) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    if dir.metadata()?.dev() != dir.join("..").metadata()?.dev() {
        return Ok(());
    }
    let options = CString::new(size.map(|it| format!("size={}", it.max(1))).unwrap_or_default())?;
    mount("tmpfs", dir, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, Some(options.as_c_str()))?;
    give(dir, owner, mode)
}

/// Removes the directory of a task, if there is one.
pub(super) fn remove(dir: &Path) {
    let inner = fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    for path in inner.chain([dir.to_owned()]) {
        // Most paths are no mounts.
        unmount(&path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).ok();
    }
    fs::remove_dir_all(dir).ok();
}

/// Makes `files` the content of `dir`. An interrupted call can be repeated.
pub(super) fn publish(dir: &Path, files: &Files, owner: Owner) -> io::Result<()> {
    let mut hasher = DefaultHasher::new();
    files.hash(&mut hasher);
    let version = format!("..{:016x}", hasher.finish());
    if fs::read_link(dir.join(CURRENT)).ok().as_deref() != Some(Path::new(&version)) {
        let mut made = BTreeSet::new();
        for path in files
            .keys()
            .flat_map(|it| Path::new(it).ancestors().skip(1))
            .chain(["", ".."].map(Path::new))
        {
            if made.insert(path) {
                let path = dir.join(&version).join(path);
                fs::create_dir_all(&path)?;
                give(&path, owner, 0o755)?;
            }
        }
        for (path, (content, mode)) in files {
            let path = dir.join(&version).join(path);
            fs::write(&path, content)?;
            give(&path, owner, mode & 0o777)?;
        }
        swarm_file::remove_if_exists(&dir.join(NEXT))?;
        symlink(&version, dir.join(NEXT))?;
        fs::rename(dir.join(NEXT), dir.join(CURRENT))?;
    }
    let mut names: BTreeSet<&str> = files.keys().filter_map(|it| it.split('/').next()).collect();
    names.extend([CURRENT, &version]);
    let mut outdated = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Anything else is the mount point of another volume.
        if !names.remove(&*name) && (name.starts_with("..") || entry.file_type()?.is_symlink()) {
            outdated.push(entry.path());
        }
    }
    names
        .into_iter()
        .try_for_each(|name| symlink(Path::new(CURRENT).join(name), dir.join(name)))?;
    outdated
        .into_iter()
        .try_for_each(|path| fs::remove_file(&path).or_else(|_dir| fs::remove_dir_all(&path)))
}
