//! Packs a directory into a tar stream.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, Dir, FileType, Mode, OFlags, PROC_SUPER_MAGIC, Stat, fstat, fstatfs, major, minor,
    openat, readlinkat, statat,
};
use tar::{Builder, EntryType, Header};

use super::confined_path::Links;
use super::error::plain;
use super::{ArchiveError, SkippedFiles, confined_path};

/// Maximum depth of nested directories: each level needs an open file.
const DEPTH_MAX: usize = 200;
/// The type of `/sys` in `statfs`.
const SYSFS_MAGIC: rustix::fs::FsWord = 0x6265_6572;

/// Writes `path`, which is relative to `root`, as a tar stream to `out`. The names in the archive begin with the
/// last component of the path. If the path ends with `/.` or is `root` itself, the names begin with `.` instead.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub fn pack(root: impl AsFd, path: &str, out: impl Write) -> Result<SkippedFiles, ArchiveError> {
    pack_with(root, path, Links::Beneath, out)
}

/// Like [`pack`], but `links` says how the links in `path` are resolved.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub(crate) fn pack_with(
    root: impl AsFd,
    path: &str,
    links: Links,
    out: impl Write,
) -> Result<SkippedFiles, ArchiveError> {
    let inside = confined_path::of_person(path)?;
    let contents = path.ends_with("/.") || path == ".";
    let name = match inside.file_name() {
        Some(name) if !contents => PathBuf::from(name),
        Some(_) | None => PathBuf::from("."),
    };
    pack_named(root, &inside, &name, links, out)
}

/// Like [`pack`], but the names in the archive begin with `name`.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub fn pack_as(
    root: impl AsFd,
    path: &Path,
    name: &Path,
    out: impl Write,
) -> Result<SkippedFiles, ArchiveError> {
    pack_named(root, path, name, Links::Beneath, out)
}

fn pack_named(
    root: impl AsFd,
    path: &Path,
    name: &Path,
    links: Links,
    out: impl Write,
) -> Result<SkippedFiles, ArchiveError> {
    let shown = if path.as_os_str().is_empty() { name } else { path };
    let failed = |error| ArchiveError::at("open", shown, error);
    let looked = confined_path::open_with(&root, path, OFlags::PATH, links).map_err(failed)?;
    let stat = fstat(&looked).map_err(failed)?;
    let mut packer = Packer::new(out, Style::Plain);
    let kind = FileType::from_raw_mode(stat.st_mode);
    let flags = match kind {
        FileType::RegularFile => OFlags::RDONLY | OFlags::NONBLOCK,
        FileType::Directory => OFlags::RDONLY | OFlags::DIRECTORY,
        other => return Err(ArchiveError::refused(shown, word(other))),
    };
    let opened = confined_path::open_with(&root, path, flags, links).map_err(failed)?;
    let packed = packer.opened(opened, name).and_then(|first| packer.below(first));
    packer.finish(packed)
}

/// Packs `path` like [`pack`], but in the form that Docker's client expects. `root` must be the working directory
/// of this process. If `path` is a link, the link itself is packed.
///
/// # Errors
/// At the first file that cannot be read or packed.
pub(crate) fn pack_entry(
    root: impl AsFd,
    path: &str,
    out: impl Write,
) -> Result<SkippedFiles, ArchiveError> {
    let found = super::metadata::place(path)?;
    let name = Path::new(path).file_name().filter(|_name| !path.ends_with("/."));
    let name = Path::new(name.unwrap_or(if path == "/" { "/" } else { "." }.as_ref()));
    let (above, inner) = found.parent().zip(found.file_name()).unwrap_or((&found, ".".as_ref()));
    let dir =
        confined_path::open_dir(root, above).map_err(|it| ArchiveError::at("open", above, it))?;
    let mut packer = Packer::new(out, Style::Docker);
    let packed = packer.entry(&dir, inner, name).and_then(|first| packer.below(first));
    packer.finish(packed)
}

/// How special files and names are packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// Pipes and devices are refused.
    Plain,
    /// Pipes and devices get an entry, and `/proc` and `/sys` are packed as empty directories. Names keep a
    /// leading `./` or `/`, because Docker's client replaces that prefix with the name of the copy.
    Docker,
}

struct Packer<'a> {
    builder: Builder<Box<dyn Write + 'a>>,
    style: Style,
    left_out: SkippedFiles,
}

/// A directory that is being packed.
struct Level {
    dir: OwnedFd,
    name: PathBuf,
    /// The entries that are still to be packed.
    names: std::vec::IntoIter<OsString>,
}

impl<'a> Packer<'a> {
    fn new(out: impl Write + 'a, style: Style) -> Self {
        Self { builder: Builder::new(Box::new(out)), style, left_out: SkippedFiles::default() }
    }

    /// Ends the archive. After an error, the end marker is left out, so that the archive does not look complete.
    fn finish(mut self, packed: Result<(), ArchiveError>) -> Result<SkippedFiles, ArchiveError> {
        if packed.is_err() {
            *self.builder.get_mut() = Box::new(io::sink());
        }
        packed?;
        self.builder.into_inner().and_then(|mut out| out.flush()).map_err(ArchiveError::Unread)?;
        Ok(self.left_out)
    }

    fn append(
        &mut self,
        mut header: Header,
        name: &Path,
        link: Option<&Path>,
        content: &mut dyn Read,
    ) -> io::Result<()> {
        match (self.style, link) {
            (Style::Plain, None) => self.builder.append_data(&mut header, name, content),
            (Style::Plain, Some(link)) => self.builder.append_link(&mut header, name, link),
            (Style::Docker, link) => {
                let (fields, link) = (header.as_old_mut(), link.unwrap_or(Path::new("")));
                self.put_path(name, &mut fields.name, EntryType::GNULongName)?;
                self.put_path(link, &mut fields.linkname, EntryType::GNULongLink)?;
                header.set_cksum();
                self.builder.append(&header, content)
            }
        }
    }

    /// Writes `path` unchanged into `field` of the next header. If the path does not fit, an additional entry with
    /// the whole path is written before the header. `long` is the type of that entry.
    fn put_path(&mut self, path: &Path, field: &mut [u8], long: EntryType) -> io::Result<()> {
        let path = path.as_os_str().as_bytes();
        field.iter_mut().zip(path).for_each(|(place, byte)| *place = *byte);
        if path.len() <= field.len() {
            return Ok(());
        }
        let mut header = Header::new_gnu();
        header.set_entry_type(long);
        header.set_mode(0o644);
        header.set_size(path.len() as u64 + 1);
        self.builder.append_data(&mut header, "LongLink", path.chain(&[0][..]))
    }

    /// Packs everything in a directory. This function avoids recursion, because the stack may be small.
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
                let why = format!("directories are nested more than {DEPTH_MAX} levels deep");
                return Err(ArchiveError::refused(&name, why));
            }
            open.extend(found);
        }
        Ok(())
    }

    /// Packs an open file, or a directory without its entries. A directory is returned, so that the caller can
    /// pack its entries.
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
        let header = header(stat, EntryType::Regular, size);
        let mut exactly = Exactly { file: File::from(file), left: size, lost: None };
        let added = self.append(header, name, None, &mut exactly);
        let version = |stat: &Stat| (stat.st_size, stat.st_mtime, stat.st_mtime_nsec);
        if fstat(&exactly.file).is_ok_and(|after| version(&after) != version(stat)) {
            let name = plain(name);
            self.left_out
                .add(format!("{name} changed while it was read: the copy may be inconsistent"));
        }
        match (exactly.lost, added) {
            (Some(source), _) => Err(ArchiveError::Io { what: "read", path: plain(name), source }),
            (None, added) => added.map_err(ArchiveError::Unread),
        }
    }

    fn directory(&mut self, dir: OwnedFd, name: &Path, stat: &Stat) -> Result<Level, ArchiveError> {
        let header = header(stat, EntryType::Directory, 0);
        self.append(header, name, None, &mut io::empty()).map_err(ArchiveError::Unread)?;
        let failed = |error| ArchiveError::at("list", name, error);
        let mut names = Vec::new();
        let is_of_kernel =
            |it: rustix::fs::StatFs| [PROC_SUPER_MAGIC, SYSFS_MAGIC].contains(&it.f_type);
        if self.style == Style::Docker && fstatfs(&dir).is_ok_and(is_of_kernel) {
            return Ok(Level { dir, name: name.to_owned(), names: names.into_iter() });
        }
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

    /// Packs the entry `inner` of a directory; links are packed as links. If the entry is a directory, it is
    /// returned, so that the caller can pack its entries.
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
                let header = header(&stat, EntryType::Symlink, 0);
                let target = Path::new(OsStr::from_bytes(target.to_bytes()));
                let added = self.append(header, name, Some(target), &mut io::empty());
                added.map_err(ArchiveError::Unread)?;
            }
            FileType::Socket => self.left_out.add_socket(name),
            FileType::Fifo => self.special(name, &stat, EntryType::Fifo)?,
            FileType::CharacterDevice => self.special(name, &stat, EntryType::Char)?,
            FileType::BlockDevice => self.special(name, &stat, EntryType::Block)?,
            other @ FileType::Unknown => return Err(ArchiveError::refused(name, word(other))),
        }
        Ok(None)
    }

    fn special(&mut self, name: &Path, stat: &Stat, kind: EntryType) -> Result<(), ArchiveError> {
        if self.style == Style::Plain {
            return Err(ArchiveError::refused(name, word(FileType::from_raw_mode(stat.st_mode))));
        }
        let mut header = header(stat, kind, 0);
        header
            .set_device_major(major(stat.st_rdev))
            .and_then(|()| header.set_device_minor(minor(stat.st_rdev)))
            .and_then(|()| self.append(header, name, None, &mut io::empty()))
            .map_err(ArchiveError::Unread)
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

/// The reason for refusing a special file of this type, for messages.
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
