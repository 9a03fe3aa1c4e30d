//! Applies the edits of one pass to a copy that nothing else changes. No edit can reach a file outside the copy.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{self, AtFlags, FallocateFlags, FileType, Mode, OFlags, XattrFlags};
use rustix::io::Errno;
use swarm_file::DiskReserve;
use swarm_file::tree::{
    Attributes, DEPTH_MAX, create, is_name, link, names, open_directory, path_of,
};
use tokio::time::Instant;

use super::edit::{Edit, Meta, Name, PIECE_MAX, Sink};
use crate::error::Error;

const NO_FOLLOW: AtFlags = AtFlags::SYMLINK_NOFOLLOW;

/// The copy's side of one pass.
pub(crate) struct Writer {
    root: PathBuf,
    /// The directories that were entered, each with the entries that the pass has named.
    levels: Vec<(File, BTreeSet<Name>)>,
    /// The open file, and the size that it had. Writes below that size usually take no further space.
    file: Option<(File, u64)>,
    reserve: DiskReserve,
    /// When a freeze must end.
    pub(crate) deadline: Option<Instant>,
}

impl Sink for Writer {
    fn apply(&mut self, edit: Edit, content: &[u8]) -> Result<(), Error> {
        self.edit(edit, content).map_err(|error| Error::io("write", &self.root)(error))
    }

    fn reflink(&mut self, original: &File) -> bool {
        self.file.as_ref().is_some_and(|(file, _size)| fs::ioctl_ficlone(file, original).is_ok())
    }

    fn check(&self) -> Result<(), Error> {
        if self.deadline.is_some_and(|it| it <= Instant::now()) {
            Err(Error::FrozenTooLong)
        } else {
            Ok(())
        }
    }
}

impl Writer {
    pub(crate) fn new(root: &Path, reserve: DiskReserve) -> Result<Self, Error> {
        let levels = vec![(File::open(root).map_err(Error::io("open", root))?, BTreeSet::new())];
        Ok(Self { root: root.to_owned(), levels, file: None, reserve, deadline: None })
    }

    /// Whether the pass has left the top directory.
    pub(crate) fn is_done(&self) -> bool {
        self.levels.is_empty()
    }

    fn edit(&mut self, edit: Edit, content: &[u8]) -> io::Result<()> {
        match edit {
            Edit::Enter(name) => self.enter(&name),
            Edit::Leave(meta) => {
                let (dir, named) = self.levels.pop().ok_or_else(mismatch)?;
                names(&dir)?
                    .iter()
                    .map(|it| it.as_bytes())
                    .filter(|it| !named.contains(*it))
                    .try_for_each(|it| remove(&dir, it))?;
                set(&dir, &meta)
            }
            Edit::Keep(name, size) => {
                let about = fs::statat(self.note(&name)?, &name[..], NO_FOLLOW)?;
                if about.st_size.unsigned_abs() == size { Ok(()) } else { Err(mismatch()) }
            }
            Edit::Open { name, size, is_new } => self.open(&name, size, is_new),
            Edit::Write(piece) => {
                let (file, had) = self.file.as_ref().ok_or_else(mismatch)?;
                // Data in a former hole take space, too.
                let is_filled = |at| fs::seek(file, fs::SeekFrom::Data(at)) == Ok(at);
                if piece.end() > *had || !is_filled(piece.offset) {
                    self.reserve.take(file, piece.length.into())?;
                }
                file.write_all_at(content, piece.offset)
            }
            Edit::Punch(offset, length) => {
                let (file, _had) = self.file.as_ref().ok_or_else(mismatch)?;
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                fs::fallocate(file, flags, offset, length.into()).or_else(|_unsupported| {
                    file.write_all_at(&vec![0; length.min(PIECE_MAX) as usize], offset)
                })
            }
            Edit::Close(meta) => set(&self.file.take().ok_or_else(mismatch)?.0, &meta),
            Edit::Special(name, meta, target) => {
                let (dir, name, kind) = (
                    self.vacate(&name)?,
                    OsStr::from_bytes(&name),
                    FileType::from_raw_mode(meta.mode),
                );
                create(dir, name, kind.as_raw_mode(), &target, meta.device)?;
                Ok(attributes(&meta)?.set_unopened(dir, name, kind)?)
            }
            Edit::Link(name, path) => {
                let top = self.levels.first().ok_or_else(mismatch)?.0.try_clone()?;
                Ok(link(
                    top,
                    Path::new(OsStr::from_bytes(&path)),
                    self.vacate(&name)?,
                    OsStr::from_bytes(&name),
                )?)
            }
        }
    }

    /// Records that the current directory has the entry `name`, and returns the directory.
    fn note(&mut self, name: &[u8]) -> io::Result<&File> {
        let (dir, named) = self.levels.last_mut().ok_or_else(mismatch)?;
        named.insert(is_name(name).then(|| name.to_vec()).ok_or_else(mismatch)?);
        Ok(dir)
    }

    /// Like [`Self::note`], for an entry that is created next.
    fn vacate(&mut self, name: &[u8]) -> io::Result<&File> {
        self.reserve.take_file(&self.levels.last().ok_or_else(mismatch)?.0)?;
        let dir = self.note(name)?;
        remove(dir, name).map(|()| dir)
    }

    fn enter(&mut self, name: &[u8]) -> io::Result<()> {
        if self.levels.len() > DEPTH_MAX {
            return Err(mismatch());
        }
        if kind(self.note(name)?, name) != Some(FileType::Directory) {
            fs::mkdirat(self.vacate(name)?, name, Mode::RWXU)?;
        }
        let dir = open_directory(self.note(name)?, name)?;
        self.levels.push((dir, BTreeSet::new()));
        Ok(())
    }

    fn open(&mut self, name: &[u8], size: u64, is_new: bool) -> io::Result<()> {
        let dir = if is_new { self.vacate(name)? } else { self.note(name)? };
        if !is_new && kind(dir, name) != Some(FileType::RegularFile) {
            return Err(mismatch());
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(fs::openat(dir, name, flags, Mode::RUSR | Mode::WUSR)?);
        let had = file.metadata()?.len();
        file.set_len(size)?;
        self.file = Some((file, had));
        Ok(())
    }
}

fn mismatch() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the copy does not match its original")
}

fn kind(dir: &File, name: &[u8]) -> Option<FileType> {
    fs::statat(dir, name, NO_FOLLOW).ok().map(|it| FileType::from_raw_mode(it.st_mode))
}

fn remove(dir: &File, name: &[u8]) -> io::Result<()> {
    match fs::unlinkat(dir, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR) => std::fs::remove_dir_all(path_of(dir).join(OsStr::from_bytes(name))),
        removed => Ok(removed?),
    }
}

/// The owner comes first, because its change clears capabilities and the set-user-ID bit.
fn set(file: &File, meta: &Meta) -> io::Result<()> {
    fchown(file, Some(meta.owner.0), Some(meta.owner.1))?;
    let had = Attributes::of_volume(file)?;
    for (name, _value) in had.iter().filter(|it| !meta.xattrs.contains(it)) {
        fs::fremovexattr(file, &name[..])?;
    }
    let wanted = attributes(meta)?;
    for (name, value) in wanted.xattrs().iter().filter(|it| !had.contains(it)) {
        fs::fsetxattr(file, &name[..], value, XattrFlags::empty())?;
    }
    file.set_permissions(Permissions::from_mode(meta.mode & 0o7777))?;
    Ok(fs::futimens(file, &wanted.times())?)
}

/// Another node must not choose the labels of security modules.
fn attributes(meta: &Meta) -> io::Result<Attributes> {
    let all = Attributes::new(
        meta.mode,
        (meta.owner.0.into(), meta.owner.1.into()),
        meta.xattrs.clone(),
        true,
    );
    Ok(all.map_err(io::Error::other)?.at(meta.modified.0, meta.modified.1))
}
