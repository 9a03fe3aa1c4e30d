//! Packs the files of a volume into a tar stream, with owners, modes, extended attributes, hard links and holes,
//! so that a database can run on the copy.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{Read, Seek as _, SeekFrom, Write};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{
    CWD, Dir, FileType, Mode, OFlags, Stat, fstat, major, minor, openat, readlinkat, seek,
};
use rustix::io::Errno;
use swarm_images::files::{Attributes, DEPTH_MAX, EXTENTS_MAX, Extents};
use swarm_runtime::archive::pax;
use tar::{EntryType, Header};

use crate::error::{Error, plain};

const BLOCK: usize = 512;
/// Bytes that are read at once.
const BUFFER: usize = 256 << 10;
/// The flags for opening a file only to find out its type. With these flags, opening has no side effects on
/// devices and pipes.
const FIND: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// The longest name that fits into a header.
const NAME_MAX: usize = 100;

/// The sockets that were skipped, because no program could connect to a copy of a socket. Skipping them is not an
/// error.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SkippedFiles {
    /// The number of skipped sockets.
    pub count: u64,
    /// The path of the first skipped socket.
    pub first: String,
}

/// Writes the directory `from`, with its own attributes and everything in it, to `out`.
pub(crate) fn pack(from: &Path, out: impl Write) -> Result<SkippedFiles, Error> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let root = openat(CWD, from, flags, Mode::empty()).map_err(Error::errno("open", from))?;
    let (links, left_out, buffer) = (BTreeMap::new(), SkippedFiles::default(), vec![0; BUFFER]);
    let mut packer = Packer { out, links, left_out, buffer };
    packer.all(root)?;
    let end = packer.out.write_all(&[0; 2 * BLOCK]).and_then(|()| packer.out.flush());
    end.map_err(Error::Unread)?;
    Ok(packer.left_out)
}

/// Names and values of a PAX header.
type Records = Vec<(Vec<u8>, Vec<u8>)>;

struct Packer<W> {
    out: W,
    /// The files with several hard links, keyed by device and inode number. The value is the name that the file
    /// was packed under.
    links: BTreeMap<(u64, u64), PathBuf>,
    left_out: SkippedFiles,
    buffer: Vec<u8>,
}

/// A directory that is being packed.
struct Level {
    dir: OwnedFd,
    name: PathBuf,
    /// The entries that are still to be packed.
    names: std::vec::IntoIter<OsString>,
}

/// The contents of the header of an archive member.
struct Entry<'a> {
    name: &'a Path,
    kind: EntryType,
    about: &'a Stat,
    link: &'a [u8],
    size: u64,
}

impl<W: Write> Packer<W> {
    /// Packs a directory with everything in it. This function avoids recursion, because a thread's stack is small.
    fn all(&mut self, root: OwnedFd) -> Result<(), Error> {
        let mut open = vec![self.directory(root, PathBuf::from("."))?];
        while let Some(level) = open.last_mut() {
            let Some(inner) = level.names.next() else {
                open.pop();
                continue;
            };
            let name = level.name.join(&inner);
            let found = self.entry(&level.dir, &inner, &name)?;
            if open.len() > DEPTH_MAX {
                let why = format!("directories are nested more than {DEPTH_MAX} levels deep");
                return Err(Error::refused(&name, why));
            }
            if let Some(dir) = found {
                open.push(self.directory(dir, name)?);
            }
        }
        Ok(())
    }

    /// Packs a directory without its entries, and lists the entries for packing later.
    fn directory(&mut self, dir: OwnedFd, name: PathBuf) -> Result<Level, Error> {
        let failed = |what| Error::errno(what, &name);
        let about = fstat(&dir).map_err(failed("inspect"))?;
        let kind = EntryType::Directory;
        let entry = Entry { name: &name, kind, about: &about, link: b"", size: 0 };
        self.head(&entry, attributes(&dir, &about, &name)?)?;
        let mut names = Vec::new();
        for entry in Dir::read_from(&dir).map_err(failed("list"))? {
            let entry = entry.map_err(failed("list"))?;
            let bytes = entry.file_name().to_bytes();
            if bytes != b"." && bytes != b".." {
                names.push(OsStr::from_bytes(bytes).to_owned());
            }
        }
        names.sort();
        Ok(Level { dir, name, names: names.into_iter() })
    }

    /// Packs the entry `inner` of a directory. If the entry is itself a directory, it is opened and returned
    /// instead of being packed.
    fn entry(
        &mut self,
        dir: &OwnedFd,
        inner: &OsStr,
        name: &Path,
    ) -> Result<Option<OwnedFd>, Error> {
        let failed = |error| match error {
            Errno::NOENT => changed(name, "it was removed"),
            error => Error::errno("open", name)(error),
        };
        let found = openat(dir, inner, FIND, Mode::empty()).map_err(failed)?;
        let about = fstat(&found).map_err(Error::errno("inspect", name))?;
        let special = match FileType::from_raw_mode(about.st_mode) {
            kind @ (FileType::RegularFile | FileType::Directory) => {
                // Reopen the file through its descriptor, not by its name. By now a program may have replaced the
                // file with a device, and merely opening some devices reboots the machine.
                let path = format!("/proc/self/fd/{}", found.as_raw_fd());
                let flags = OFlags::RDONLY | OFlags::CLOEXEC;
                let file = openat(CWD, path, flags, Mode::empty()).map_err(failed)?;
                if kind == FileType::Directory {
                    return Ok(Some(file));
                }
                return self.file(file.into(), &about, name).map(|()| None);
            }
            FileType::Socket => {
                if self.left_out.count == 0 {
                    self.left_out.first = plain(name);
                }
                self.left_out.count += 1;
                return Ok(None);
            }
            FileType::Symlink => EntryType::Symlink,
            FileType::Fifo => EntryType::Fifo,
            FileType::CharacterDevice => EntryType::Char,
            FileType::BlockDevice => EntryType::Block,
            FileType::Unknown => {
                return Err(Error::refused(name, "it is neither file nor directory"));
            }
        };
        if self.is_packed(&about, name)? {
            return Ok(None);
        }
        let target = match special {
            EntryType::Symlink => readlinkat(&found, "", Vec::new()).map_err(failed)?,
            _other => CString::default(),
        };
        let link = target.to_bytes();
        self.head(&Entry { name, kind: special, about: &about, link, size: 0 }, Records::new())?;
        Ok(None)
    }

    /// Whether the file was already packed under another name. If so, packs a hard link to that name.
    fn is_packed(&mut self, about: &Stat, name: &Path) -> Result<bool, Error> {
        if about.st_nlink < 2 {
            return Ok(false);
        }
        let number = (about.st_dev, about.st_ino);
        let Some(first) = self.links.get(&number).cloned() else {
            self.links.insert(number, name.to_owned());
            return Ok(false);
        };
        let link = first.as_os_str().as_bytes();
        self.head(&Entry { name, kind: EntryType::Link, about, link, size: 0 }, Records::new())?;
        Ok(true)
    }

    fn file(&mut self, mut file: File, about: &Stat, name: &Path) -> Result<(), Error> {
        if self.is_packed(about, name)? {
            return Ok(());
        }
        let size = u64::try_from(about.st_size).unwrap_or_default();
        let mut records = attributes(&file, about, name)?;
        let kind = EntryType::Regular;
        let blocks = u64::try_from(about.st_blocks).unwrap_or_default();
        let holes = if blocks.saturating_mul(512) < size { extents(&file, size) } else { None };
        let Some(extents) = holes else {
            self.head(&Entry { name, kind, about, link: b"", size }, records)?;
            self.content(&mut file, (0, size), name)?;
            return self.pad(size);
        };
        // Use version 1.0 of GNU tar's sparse format. In that format, the member's content begins with a list of
        // the file's data extents.
        let mut list = format!("{}\n", extents.parts.len());
        for (offset, length) in &extents.parts {
            list.push_str(&format!("{offset}\n{length}\n"));
        }
        let mut list = list.into_bytes();
        list.resize(list.len().next_multiple_of(BLOCK), 0);
        let own =
            |key: &str, value: &[u8]| (format!("GNU.sparse.{key}").into_bytes(), value.to_vec());
        records.push(own("major", b"1"));
        records.push(own("minor", b"0"));
        records.push(own("name", name.as_os_str().as_bytes()));
        records.push(own("realsize", size.to_string().as_bytes()));
        let short = Path::new("GNUSparseFile.0").join(format!("{}", about.st_ino));
        let stored = list.len() as u64 + extents.stored();
        self.head(&Entry { name: &short, kind, about, link: b"", size: stored }, records)?;
        self.out.write_all(&list).map_err(Error::Unread)?;
        for part in extents.parts {
            self.content(&mut file, part, name)?;
        }
        self.pad(stored)
    }

    /// Writes a part of a file: exactly `length` bytes, even if the file grows meanwhile.
    fn content(
        &mut self,
        file: &mut File,
        (offset, length): (u64, u64),
        name: &Path,
    ) -> Result<(), Error> {
        file.seek(SeekFrom::Start(offset)).map_err(Error::io("read", name))?;
        let mut left = length;
        while left > 0 {
            let most = BUFFER.min(usize::try_from(left).unwrap_or(usize::MAX));
            let count = file.read(&mut self.buffer[..most]).map_err(Error::io("read", name))?;
            if count == 0 {
                return Err(changed(name, "it became shorter"));
            }
            self.out.write_all(&self.buffer[..count]).map_err(Error::Unread)?;
            left -= count as u64;
        }
        Ok(())
    }

    fn pad(&mut self, size: u64) -> Result<(), Error> {
        let padding = usize::try_from(size.wrapping_neg() % BLOCK as u64).unwrap_or_default();
        self.out.write_all(&[0; BLOCK][..padding]).map_err(Error::Unread)
    }

    /// Writes the header of an archive member. An extended header is written first if there are `records`, or if a
    /// name is too long.
    fn head(&mut self, entry: &Entry<'_>, mut records: Records) -> Result<(), Error> {
        let mut name = entry.name.as_os_str().as_bytes().to_vec();
        if entry.kind == EntryType::Directory {
            name.push(b'/');
        }
        let mut header = header(entry.about, entry.kind, entry.size);
        let fields = header.as_old_mut();
        let (own, link) = (&mut fields.name, &mut fields.linkname);
        for (key, text, field) in [("path", &name[..], own), ("linkpath", entry.link, link)] {
            let length = text.len().min(NAME_MAX);
            field[..length].copy_from_slice(&text[..length]);
            if text.len() > NAME_MAX {
                records.push((key.as_bytes().to_vec(), text.to_vec()));
            }
        }
        // The header has no room for a time before 1970.
        if entry.about.st_mtime < 0 {
            records.push((b"mtime".to_vec(), entry.about.st_mtime.to_string().into_bytes()));
        }
        header.set_cksum();
        if !records.is_empty() {
            let text: Vec<u8> =
                records.iter().flat_map(|(key, value)| pax::record(key, value)).collect();
            let mut extended = Header::new_ustar();
            extended.set_entry_type(EntryType::XHeader);
            extended.set_mode(0o644);
            extended.set_size(text.len() as u64);
            extended.as_old_mut().name[..9].copy_from_slice(b"PaxHeader");
            extended.set_cksum();
            let written = self.out.write_all(extended.as_bytes());
            written.and_then(|()| self.out.write_all(&text)).map_err(Error::Unread)?;
            self.pad(text.len() as u64)?;
        }
        self.out.write_all(header.as_bytes()).map_err(Error::Unread)
    }
}

/// A header in which the name and the link's target are still empty.
fn header(about: &Stat, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_mode(about.st_mode & 0o7777);
    header.set_uid(about.st_uid.into());
    header.set_gid(about.st_gid.into());
    header.set_mtime(u64::try_from(about.st_mtime).unwrap_or_default());
    header.set_size(size);
    if matches!(kind, EntryType::Char | EntryType::Block) {
        // These calls cannot fail, because this header format has fields for both device numbers.
        header.set_device_major(major(about.st_rdev)).ok();
        header.set_device_minor(minor(about.st_rdev)).ok();
    }
    header
}

/// The error for a file that a program changed while it was being packed.
fn changed(name: &Path, what: &str) -> Error {
    let why = format!("{what} while it was read: stop the tasks that use the volume");
    Error::refused(name, why)
}

/// The extended attributes of a file, as PAX records.
fn attributes(file: impl AsFd, about: &Stat, name: &Path) -> Result<Records, Error> {
    let attributes = Attributes::of_volume(about).with_xattrs(file);
    let attributes = attributes.map_err(Error::errno("read the attributes of", name))?;
    let own = |(name, value): &(Vec<u8>, Vec<u8>)| (pax::xattr_key(name), value.clone());
    Ok(attributes.xattrs().iter().map(own).collect())
}

/// The parts of a sparse file that contain data. `None` if the file system cannot report the parts, or if there
/// are too many parts.
fn extents(file: &File, size: u64) -> Option<Extents> {
    use rustix::fs::SeekFrom::{Data, Hole};
    let (mut parts, mut at) = (Vec::new(), 0);
    while at < size {
        let start = match seek(file, Data(at)) {
            Ok(start) => start.min(size),
            // The rest of the file is a hole.
            Err(Errno::NXIO) => break,
            Err(_unknown) => return None,
        };
        at = seek(file, Hole(start)).ok()?.min(size);
        if at > start {
            parts.push((start, at - start));
        }
        if parts.len() >= EXTENTS_MAX {
            return None;
        }
    }
    // Other programs expect the last part to end where the file ends.
    if parts.last().is_none_or(|(offset, length)| offset + length < size) {
        parts.push((size, 0));
    }
    Some(Extents { size, parts })
}
