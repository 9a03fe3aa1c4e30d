//! The merged content of the layers below a given layer, as overlayfs shows it.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, Stat, fgetxattr, fstat, readlinkat};
use rustix::io::Errno;
use swarm_file::tree::open;

/// The extended attribute that makes a directory opaque: the directory hides the same path in all lower layers.
pub(super) const OPAQUE: &str = "trusted.overlay.opaque";

/// A file or directory of one layer, opened only for its metadata.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) file: OwnedFd,
    pub(super) stat: Stat,
}

impl Found {
    /// Opens `path`. Only the last component may be a symbolic link. `None` if the path does not exist.
    pub(super) fn open(root: &OwnedFd, path: &Path) -> Result<Option<Self>, Errno> {
        match open(root, path, OFlags::PATH | OFlags::NOFOLLOW) {
            Ok(file) => {
                let stat = fstat(&file)?;
                Ok(Some(Self { file, stat }))
            }
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.stat.st_mode)
    }

    /// Whether this entry is a whiteout, which hides the same name in the lower layers.
    pub(super) fn is_whiteout(&self) -> bool {
        self.kind() == FileType::CharacterDevice && self.stat.st_rdev == 0
    }

    /// The target of a symbolic link.
    pub(super) fn target(&self) -> Result<PathBuf, Errno> {
        let target = readlinkat(&self.file, "", Vec::new())?;
        Ok(PathBuf::from(OsStr::from_bytes(target.to_bytes())))
    }
}

/// The directories of the layers below a given layer, from top to bottom.
#[derive(Debug, Clone, Default)]
pub(crate) struct LowerLayers(pub(crate) Vec<PathBuf>);

impl LowerLayers {
    /// Finds `path` in these layers. Like [`Found::open`], this function follows no link.
    pub(super) fn find(&self, path: &Path) -> Result<Option<Found>, Errno> {
        let mut layers = Vec::new();
        for layer in &self.0 {
            let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
            layers.push(rustix::fs::open(layer, flags, Mode::empty())?);
        }
        let names = || path.components().filter(|part| matches!(part, Component::Normal(_)));
        let (mut prefix, count) = (PathBuf::new(), names().count());
        for (at, name) in names().enumerate() {
            prefix.push(name);
            let mut seen = Vec::new();
            let mut top = None;
            for layer in layers {
                let Some(found) = Found::open(&layer, &prefix)? else { continue };
                if found.is_whiteout() || found.kind() != FileType::Directory {
                    // This entry hides the same path in all lower layers. The entry itself is visible only if no
                    // higher layer has a directory at this path.
                    if seen.is_empty() && !found.is_whiteout() {
                        top = Some(found);
                    }
                    break;
                }
                let is_opaque = is_opaque(&layer, &prefix)?;
                top.get_or_insert(found);
                seen.push(layer);
                if is_opaque {
                    break;
                }
            }
            if at + 1 == count {
                return Ok(top);
            }
            layers = seen;
        }
        Ok(None)
    }
}

pub(super) fn is_opaque(layer: &OwnedFd, path: &Path) -> Result<bool, Errno> {
    let dir = open(layer, path, OFlags::RDONLY | OFlags::DIRECTORY)?;
    let mut value = [0; 8];
    match fgetxattr(dir, OPAQUE, &mut value[..]) {
        Ok(length) => Ok(value[..length] == *b"y"),
        Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(false),
        Err(error) => Err(error),
    }
}
