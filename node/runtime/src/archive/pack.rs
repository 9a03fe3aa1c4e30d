//! Packs a directory into a tar stream.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, fstat, openat, readlinkat, statat};
use tar::{Builder, EntryType, Header};

use super::error::plain;
use super::{ArchiveError, LeftOut, place};

/// Maximum depth of nested directories: each level needs an open file.
const DEPTH_MAX: usize = 200;

/// Writes `path`, which is relative to `root`, as a tar stream to `out`. The names in the archive begin with the
/// last part of the path, or with `.` if the path ends with `/.` or is `root` itself.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub fn pack(root: impl AsFd, path: &str, out: impl Write) -> Result<LeftOut, ArchiveError> {
    let inside = place::of_person(path)?;
    let contents = path.ends_with("/.") || path == ".";
    let name = match inside.file_name() {
        Some(name) if !contents => PathBuf::from(name),
        Some(_) | None => PathBuf::from("."),
    };
    pack_as(root, &inside, &name, out)
}

/// The same, but the names begin with `name`.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub fn pack_as(
    root: impl AsFd,
    path: &Path,
    name: &Path,
    out: impl Write,
) -> Result<LeftOut, ArchiveError> {
    let shown = if path.as_os_str().is_empty() { name } else { path };
    let failed = |error| ArchiveError::at("open", shown, error);
    let looked = place::open(&root, path, OFlags::PATH).map_err(failed)?;
    let stat = fstat(&looked).map_err(failed)?;
    let mut packer = Packer { builder: Builder::new(out), left_out: LeftOut::default() };
    let kind = FileType::from_raw_mode(stat.st_mode);
    let flags = match kind {
        FileType::RegularFile => OFlags::RDONLY | OFlags::NONBLOCK,
        FileType::Directory => OFlags::RDONLY | OFlags::DIRECTORY,
        other => return Err(ArchiveError::refused(shown, word(other))),
    };
    let opened = place::open(&root, path, flags).map_err(failed)?;
    packer.all(opened, name)?;
    packer.builder.into_inner().and_then(|mut out| out.flush()).map_err(ArchiveError::Unread)?;
    Ok(packer.left_out)
}

/// Packs `path` below the working directory `root`, like [`pack`]. If it is a link, the link itself is packed.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub(crate) fn pack_entry(
    root: impl AsFd,
    path: &str,
    out: impl Write,
) -> Result<LeftOut, ArchiveError> {
    let found = super::look::place(path)?;
    let name = Path::new(path).file_name().filter(|_name| !path.ends_with("/."));
    let name = Path::new(name.unwrap_or(".".as_ref()));
    let Some((above, inner)) = found.parent().zip(found.file_name()) else {
        return pack_as(root, &found, name, out);
    };
    let dir = place::open_dir(root, above).map_err(|it| ArchiveError::at("open", above, it))?;
    let mut packer = Packer { builder: Builder::new(out), left_out: LeftOut::default() };
    let first = packer.entry(&dir, inner, name)?;
    packer.below(first)?;
    packer.builder.into_inner().and_then(|mut out| out.flush()).map_err(ArchiveError::Unread)?;
    Ok(packer.left_out)
}

struct Packer<W: Write> {
    builder: Builder<W>,
    left_out: LeftOut,
}

/// A directory that is being packed.
struct Level {
    dir: OwnedFd,
    name: PathBuf,
    /// The entries that are still to be packed.
    names: std::vec::IntoIter<OsString>,
}

impl<W: Write> Packer<W> {
    /// Packs an open file, or a directory with everything in it. Not recursive: the stack may be small.
    fn all(&mut self, file: OwnedFd, name: &Path) -> Result<(), ArchiveError> {
        let first = self.opened(file, name)?;
        self.below(first)
    }

    /// Packs everything in a directory.
    fn below(&mut self, first: Option<Level>) -> Result<(), ArchiveError> {
        let mut open = Vec::from_iter(first);
        while let Some(level) = open.last_mut() {
            let Some(inner) = level.names.next() else {
                open.pop();
                continue;
            };
            let name = level.name.join(&inner);
            let found = self.entry(&level.dir, &inner, &name)?;
            if found.is_some() && open.len() > DEPTH_MAX {
                let why = format!("more than {DEPTH_MAX} directories within each other");
                return Err(ArchiveError::refused(&name, why));
            }
            open.extend(found);
        }
        Ok(())
    }

    /// Packs an open file, or a directory without its entries. Returns a directory, so that the caller packs its
    /// entries.
    fn opened(&mut self, file: OwnedFd, name: &Path) -> Result<Option<Level>, ArchiveError> {
        let stat = fstat(&file).map_err(|error| ArchiveError::at("look at", name, error))?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => self.file(file, name, &stat).map(|()| None),
            FileType::Directory => self.directory(file, name, &stat).map(Some),
            // The file was replaced since it was examined.
            other => Err(ArchiveError::refused(name, word(other))),
        }
    }

    fn file(&mut self, file: OwnedFd, name: &Path, stat: &Stat) -> Result<(), ArchiveError> {
        let size = u64::try_from(stat.st_size).unwrap_or_default();
        let mut header = header(stat, EntryType::Regular, size);
        let mut exactly = Exactly { file: File::from(file), left: size, lost: None };
        let added = self.builder.append_data(&mut header, name, &mut exactly);
        match (exactly.lost, added) {
            (Some(source), _) => Err(ArchiveError::Io { what: "read", path: plain(name), source }),
            (None, added) => added.map_err(ArchiveError::Unread),
        }
    }

    fn directory(&mut self, dir: OwnedFd, name: &Path, stat: &Stat) -> Result<Level, ArchiveError> {
        let mut header = header(stat, EntryType::Directory, 0);
        self.builder.append_data(&mut header, name, io::empty()).map_err(ArchiveError::Unread)?;
        let failed = |error| ArchiveError::at("list", name, error);
        let mut names = Vec::new();
        for entry in Dir::read_from(&dir).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let bytes = entry.file_name().to_bytes();
            if bytes != b"." && bytes != b".." {
                names.push(OsStr::from_bytes(bytes).to_owned());
            }
        }
        names.sort();
        Ok(Level { dir, name: name.to_owned(), names: names.into_iter() })
    }

    /// Packs the entry `inner` of a directory; links are packed as links. Returns a directory, so that the
    /// caller packs its entries.
    fn entry(
        &mut self,
        dir: &OwnedFd,
        inner: &OsStr,
        name: &Path,
    ) -> Result<Option<Level>, ArchiveError> {
        let failed = |error| ArchiveError::at("open", name, error);
        let stat = statat(dir, inner, AtFlags::SYMLINK_NOFOLLOW).map_err(failed)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile | FileType::Directory => {
                let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let opened = openat(dir, inner, flags, Mode::empty()).map_err(failed)?;
                return self.opened(opened, name);
            }
            FileType::Symlink => {
                let target = readlinkat(dir, inner, Vec::new()).map_err(failed)?;
                let mut header = header(&stat, EntryType::Symlink, 0);
                let target = Path::new(OsStr::from_bytes(target.to_bytes()));
                let added = self.builder.append_link(&mut header, name, target);
                added.map_err(ArchiveError::Unread)?;
            }
            FileType::Socket => self.left_out.add(name),
            other => return Err(ArchiveError::refused(name, word(other))),
        }
        Ok(None)
    }
}

fn header(stat: &Stat, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(stat.st_mode & 0o777);
    header.set_mtime(u64::try_from(stat.st_mtime).unwrap_or_default());
    header.set_uid(stat.st_uid.into());
    header.set_gid(stat.st_gid.into());
    header.set_size(size);
    header
}

/// The word for a special file.
fn word(kind: FileType) -> &'static str {
    match kind {
        FileType::CharacterDevice | FileType::BlockDevice => "it is a device",
        FileType::Fifo => "it is a named pipe",
        FileType::Socket => "it is a socket",
        _ => "it is neither file nor directory",
    }
}

/// Reads exactly as many bytes as the header announces, even if the file changes at the same time.
struct Exactly {
    file: File,
    left: u64,
    lost: Option<io::Error>,
}

impl Read for Exactly {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let want = part.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if want == 0 {
            return Ok(0);
        }
        let read = match self.file.read(&mut part[..want]) {
            Ok(0) => Err(io::Error::other("it became shorter while it was read")),
            read => read,
        };
        match read {
            Ok(count) => {
                self.left -= count as u64;
                Ok(count)
            }
            Err(error) => {
                let kind = error.kind();
                self.lost = Some(error);
                Err(kind.into())
            }
        }
    }
}
