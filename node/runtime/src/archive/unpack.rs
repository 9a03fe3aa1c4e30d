//! Unpacks a tar stream into a directory.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, futimens, linkat, mkdirat, statat,
    symlinkat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use swarm_file::archive::Member;
use tar::EntryType;

use super::confined_path::{self, Links};
use super::partial_file::Part;
use super::{ArchiveError, SkippedFiles, input, link};

/// How the names in an archive are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Naming {
    /// The names are unchanged. The destination must be an existing directory.
    Kept,
    /// As in `cp`: if the destination is a directory, the names are unchanged. Otherwise, the destination is the
    /// new name of the single file or directory in the archive.
    Copied,
}

/// Writes the tar stream `input` to `path`, which is relative to `root`. Existing files are replaced atomically.
/// Owners are not restored. Only the permission bits of the mode are restored, reduced by the umask.
///
/// Symbolic links that could point outside the directory are never created, because other programs would later
/// follow them (CVE-2019-11251). With [`Naming::Copied`], such links inside a copied directory are skipped and
/// listed in the result. With [`Naming::Kept`], such links are always refused.
///
/// # Errors
/// At the first entry that is refused or cannot be written, and if the archive's end is missing.
pub fn unpack(
    root: impl AsFd,
    path: &str,
    naming: Naming,
    input: impl Read,
) -> Result<SkippedFiles, ArchiveError> {
    unpack_with(root, path, naming, Links::Beneath, input)
}

/// Like [`unpack`], but `links` says how the links in `path` are resolved. The entries of the archive stay
/// confined to the destination.
///
/// # Errors
/// At the first entry that is refused or cannot be written, and if the archive's end is missing.
pub(crate) fn unpack_with(
    root: impl AsFd,
    path: &str,
    naming: Naming,
    links: Links,
    input: impl Read,
) -> Result<SkippedFiles, ArchiveError> {
    let inside = confined_path::of_person(path)?;
    let flags = OFlags::PATH | OFlags::DIRECTORY;
    let open_dir = |dir: &Path| confined_path::open_with(&root, dir, flags, links);
    let failed = |error| ArchiveError::at("open", Path::new(path), error);
    let (base, top) = match (open_dir(&inside), naming) {
        (Ok(base), _) => (base, None),
        (Err(Errno::NOENT | Errno::NOTDIR), Naming::Copied) if !path.ends_with('/') => {
            let name = inside.file_name().ok_or_else(|| failed(Errno::NOENT))?;
            let above = inside.parent().unwrap_or(Path::new(""));
            (open_dir(above).map_err(failed)?, Some(name.to_owned()))
        }
        (Err(error), _) => return Err(failed(error)),
    };
    let mut unpacker =
        Unpacker { base, top, first: None, naming, left_out: SkippedFiles::default() };
    input::entries(input, |name, entry, content| unpacker.entry(name, entry, content))?;
    Ok(unpacker.left_out)
}

struct Unpacker {
    base: OwnedFd,
    /// The new name of the single file or directory in the archive.
    top: Option<OsString>,
    /// The original name of that file or directory, taken from the archive's first entry.
    first: Option<OsString>,
    naming: Naming,
    left_out: SkippedFiles,
}

impl Unpacker {
    fn entry(
        &mut self,
        shown: &Path,
        entry: &Member,
        content: &mut dyn Read,
    ) -> Result<(), ArchiveError> {
        let path = self.renamed(shown)?;
        match entry.kind {
            EntryType::Directory => {
                self.directory(&path, entry).map_err(|error| ArchiveError::at("make", shown, error))
            }
            EntryType::Regular | EntryType::Continuous => self.file(&path, entry, content),
            EntryType::Symlink => {
                // Skip a link only if it is inside a copied directory. If the link is the copied file itself,
                // skipping it would report success although nothing was copied.
                let is_inside = shown.components().count() > 1;
                let target = link::target(entry, shown);
                match target.and_then(|target| self.symlink(&path, &target, shown)) {
                    Err(ArchiveError::Refused { entry, why })
                        if self.naming == Naming::Copied && is_inside =>
                    {
                        self.left_out.add(format!("{entry} was left out: {why}"));
                        Ok(())
                    }
                    made => made,
                }
            }
            EntryType::Link => {
                let target = self.renamed(&link::target(entry, shown)?)?;
                self.hard_link(&path, &target, shown)
            }
            other => Err(unsupported(shown, other)),
        }
    }

    /// The destination of the entry with the name `shown`, relative to the directory `base`.
    fn renamed(&mut self, shown: &Path) -> Result<PathBuf, ArchiveError> {
        let (here, names) = confined_path::of_archive(shown)?;
        let Some(top) = &self.top else { return Ok(names) };
        let mut parts = names.components();
        // If the first name in an archive is `.`, the later names may or may not begin with `.`.
        let own = if here || self.first.as_ref().is_some_and(|first| first == ".") {
            OsString::from(".")
        } else {
            parts.next().map(|name| name.as_os_str().to_owned()).unwrap_or_default()
        };
        if *self.first.get_or_insert_with(|| own.clone()) != own {
            let why = "the archive has several entries, and the destination is not a directory";
            return Err(ArchiveError::refused(shown, why));
        }
        // Joining an empty path would append a slash.
        Ok(Path::new(top).components().chain(parts).collect())
    }

    /// The parent directory of `path`, created if necessary, and the last part of the path.
    fn parent(&self, path: &Path) -> Result<(OwnedFd, OsString), Errno> {
        let name = path.file_name().ok_or(Errno::ISDIR)?;
        let above = path.parent().unwrap_or(Path::new(""));
        Ok((confined_path::make_dirs(self.base.as_fd(), above)?, name.to_owned()))
    }

    fn directory(&self, path: &Path, entry: &Member) -> Result<(), Errno> {
        if path.as_os_str().is_empty() {
            return Ok(());
        }
        let (dir, name) = self.parent(path)?;
        // The owner must be able to write to the directory, so that the following entries can be created in it.
        let mode = entry.mode.unwrap_or(0o755) & 0o777 | 0o700;
        match mkdirat(&dir, &name, Mode::from_raw_mode(mode)) {
            Err(Errno::EXIST) => confined_path::open_dir(&self.base, path).map(drop),
            made => made,
        }
    }

    /// Writes a file; it only becomes visible when it is complete.
    fn file(
        &self,
        path: &Path,
        entry: &Member,
        content: &mut dyn Read,
    ) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("write", path, error);
        let (dir, name) = self.parent(path).map_err(failed)?;
        let part = Part::new(&dir).map_err(failed)?;
        let mode = entry.mode.unwrap_or(0o644) & 0o777;
        let new = part.file(Mode::from_raw_mode(mode)).map_err(failed)?;
        fill(&new.file, entry, content, path)?;
        part.take(&new).and_then(|()| part.replace(&name)).map_err(failed)
    }

    /// Creates the link under a temporary name first, so that the kernel can check where the link points.
    fn symlink(&self, path: &Path, target: &Path, shown: &Path) -> Result<(), ArchiveError> {
        link::check(path, target, shown)?;
        let failed = |error| ArchiveError::at("link", shown, error);
        let (dir, name) = self.parent(path).map_err(failed)?;
        let part = Part::new(&dir).map_err(failed)?;
        symlinkat(target, &dir, part.name()).map_err(failed)?;
        let made = path.with_file_name(part.name());
        // If the target does not exist or cannot be read, the kernel cannot check it. `link::check` still
        // guarantees that the target is inside the directory.
        if confined_path::open(&self.base, &made, OFlags::PATH)
            .is_err_and(|error| error == Errno::XDEV)
        {
            return Err(link::outside(shown, target));
        }
        part.replace(&name).map_err(failed)
    }

    /// Creates a hard link to a file. The target must not be a symbolic link, which would resolve differently in
    /// another directory.
    fn hard_link(&self, path: &Path, target: &Path, shown: &Path) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("link", shown, error);
        let missing = |error| ArchiveError::at("link to", target, error);
        let old = target.file_name().ok_or_else(|| missing(Errno::ISDIR))?;
        let above = target.parent().unwrap_or(Path::new(""));
        let from = confined_path::open_dir(&self.base, above).map_err(missing)?;
        let (dir, name) = self.parent(path).map_err(failed)?;
        let part = Part::new(&dir).map_err(failed)?;
        linkat(from, old, &dir, part.name(), AtFlags::empty()).map_err(missing)?;
        let made = statat(&dir, part.name(), AtFlags::SYMLINK_NOFOLLOW).map_err(failed)?;
        if !FileType::from_raw_mode(made.st_mode).is_file() {
            return Err(link::refused(shown, target, ", which is not a file"));
        }
        part.replace(&name).map_err(failed)
    }
}

/// The error for an entry that is not a file, a directory or a link.
pub(super) fn unsupported(shown: &Path, kind: EntryType) -> ArchiveError {
    match kind {
        EntryType::Char | EntryType::Block => ArchiveError::refused(shown, "it is a device"),
        EntryType::Fifo => ArchiveError::refused(shown, "it is a named pipe"),
        other => ArchiveError::refused(shown, format!("entries of type {other:?} are not known")),
    }
}

/// Writes the content and the modification time of `entry` to a new file for `path`.
pub(super) fn fill(
    mut file: &File,
    entry: &Member,
    content: &mut dyn Read,
    path: &Path,
) -> Result<(), ArchiveError> {
    let failed =
        |error| ArchiveError::at("write", path, Errno::from_io_error(&error).unwrap_or(Errno::IO));
    let mut part = vec![0; 64 << 10];
    loop {
        let count = content.read(&mut part).map_err(ArchiveError::Damaged)?;
        if count == 0 {
            break;
        }

        io::Write::write_all(&mut file, &part[..count]).map_err(failed)?;
    }

    let moment = Timespec { tv_sec: entry.mtime, tv_nsec: 0 };
    let times = Timestamps { last_access: moment, last_modification: moment };
    // Not every file system supports timestamps.
    futimens(file, &times).ok();
    Ok(())
}
