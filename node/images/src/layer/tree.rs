//! Writes the members of an archive into a directory, either as a layer in overlayfs form or as plain files.
//!
//! In a layer, a deleted file becomes a character device 0/0, and an emptied directory gets the opaque attribute,
//! which hides its content in the lower layers. The kernel confines every path lookup to the target directory, so
//! neither links nor names can escape from that directory.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, ftruncate, linkat, makedev, mkdirat, mknodat, statat, unlinkat,
};
use rustix::io::Errno;
use swarm_file::DiskReserve;
use swarm_file::archive::{Member, Members};
use swarm_file::shown::plain;
use swarm_file::tree::{Attributes, DEPTH_MAX, create, open, open_directory, path_of};
use tar::EntryType;

use super::checksum::{set_sum, sum};
use super::directories::{Directories, Directory, Nowhere};
use super::lower_layers::LowerLayers;
use crate::{Digest, Error};

/// The name prefix of a whiteout: the archive member `.wh.NAME` deletes the file `NAME` of the lower layers.
const WHITEOUT: &[u8] = b".wh.";
/// The entry that empties its directory.
const OPAQUE_WHITEOUT: &[u8] = b".wh..wh..opq";
/// Bytes per write.
const PART: usize = 128 << 10;
/// Maximum number of members in a layer.
const MEMBERS_MAX: u64 = 10_000_000;

/// The kind of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// The layer with this digest. In a layer, whiteout names and whiteout devices delete files of the lower
    /// layers.
    Layer(Digest),
    /// Plain files. No name or device is treated as a whiteout.
    Files,
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Layer(digest) => write!(f, "layer {digest}"),
            Self::Files => f.write_str("the archive"),
        }
    }
}

/// The properties of an unpacked archive.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Contents {
    /// Total size of its files.
    pub(crate) bytes: u64,
    /// Number of its members.
    pub(crate) members: u64,
    /// Mode, user and group of `/`, if the archive contains it.
    pub(crate) root: Option<(u32, u32, u32)>,
    /// Whether the layer hides all lower layers.
    pub(crate) is_opaque: bool,
    /// Whether the unpacked content depends on the lower layers.
    pub(crate) depends: bool,
    /// The first file with capabilities.
    pub(crate) capable: Option<String>,
}

/// An archive that is being unpacked into a directory.
#[derive(Debug)]
pub(super) struct Tree {
    form: Form,
    /// Whether the files keep all extended attributes of a volume's data.
    is_volume: bool,
    places: Directories,
    contents: Contents,
    room: DiskReserve,
    buffer: Vec<u8>,
}

/// The directory and name of a member.
struct Spot<'a> {
    place: &'a Directory,
    name: &'a OsStr,
    shown: &'a Path,
}

impl Tree {
    /// Prepares to write into the empty directory `base`.
    pub(super) fn new(
        form: Form,
        base: &Path,
        below: LowerLayers,
        room: DiskReserve,
    ) -> Result<Self, Error> {
        let places = Directories::new(base, below, form != Form::Files)?;
        let (contents, buffer) = (Contents::default(), vec![0; PART]);
        Ok(Self { form, is_volume: false, places, contents, room, buffer })
    }

    /// Makes the files keep all extended attributes of a volume's data.
    pub(super) fn of_volume(self) -> Self {
        Self { is_volume: true, ..self }
    }

    /// Writes all members.
    pub(super) fn write<R: Read>(mut self, members: &mut Members<R>) -> Result<Contents, Error> {
        let form = self.form;
        let damaged = |why| Error::Damaged { what: form.to_string(), why };
        while let Some(member) = members.advance().map_err(damaged)? {
            self.contents.members += 1;
            if self.contents.members > MEMBERS_MAX && form != Form::Files {
                let why = format!("the layer has more than {MEMBERS_MAX} files");
                return Err(self.refused(Path::new("further entries"), why));
            }
            self.member(member, members)?;
            for _file in 0..=std::mem::take(&mut self.places.created) {
                let room = self.room.take_file(self.places.root());
                room.map_err(|error| self.failed(Path::new(""), error))?;
            }
        }
        self.places.forget();
        self.contents.depends = self.places.depends();
        self.contents.bytes = self.room.written();
        Ok(self.contents)
    }

    fn refused(&self, entry: &Path, why: impl Into<String>) -> Error {
        Error::Refused { what: self.form.to_string(), entry: plain(entry), why: why.into() }
    }

    /// Converts a system error that occurred on a member.
    fn failed(&self, shown: &Path, error: Errno) -> Error {
        match error {
            Errno::NAMETOOLONG => self.refused(shown, "its name is too long for this file system"),
            Errno::PERM => self.refused(
                shown,
                "the system does not permit it: this needs root, and a data directory on a file system such \
                 as ext4",
            ),
            error => Error::errno("unpack", &self.places.base.join(shown))(error),
        }
    }

    fn member<R: Read>(&mut self, mut member: Member, content: &mut R) -> Result<(), Error> {
        let shown = PathBuf::from(OsString::from_vec(std::mem::take(&mut member.path)));
        let path = self.inside(&shown)?;
        let (owner, xattrs) = ((member.uid, member.gid), std::mem::take(&mut member.xattrs));
        let attributes = Attributes::new(member.mode.unwrap_or(0), owner, xattrs, self.is_volume);
        let attributes = attributes.map_err(|why| self.refused(&shown, why))?.at(member.mtime, 0);
        let Some(name) = path.file_name() else {
            if member.kind == EntryType::Directory {
                self.contents.root = Some((attributes.mode, attributes.uid, attributes.gid));
                if self.form != Form::Files {
                    return Ok(());
                }
                self.places.forget();
                let set = attributes.set(self.places.root());
                return set.map_err(|error| self.failed(&shown, error));
            }
            return Err(self.refused(&shown, "it has no name"));
        };
        if self.contents.capable.is_none() && attributes.has_capabilities() {
            self.contents.capable = Some(format!("/{}", path.display()));
        }
        let above = path.parent().unwrap_or(Path::new(""));
        let place = self.places.directory(above).map_err(|why| self.nowhere(&shown, why))?;
        let spot = Spot { place: &place, name, shown: &shown };
        if name.as_bytes().starts_with(WHITEOUT) && self.form != Form::Files {
            return self.whiteout(&spot);
        }
        let special = (&member.link[..], makedev(member.device.0, member.device.1));
        match member.kind {
            EntryType::Directory => self.directory(&spot, &attributes),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let whole = [(0, member.size)];
                let (size, parts) = match &member.extents {
                    Some(extents) if extents.stored() == member.size => {
                        (extents.size, &extents.parts[..])
                    }
                    None if !member.is_sparse => (member.size, &whole[..]),
                    Some(_) | None => {
                        let why =
                            "it is a sparse file in an unknown format: pack it without --sparse";
                        return Err(self.refused(&shown, why));
                    }
                };
                self.file(&spot, (size, parts), content, &attributes).map(drop)
            }
            EntryType::Symlink => self.node(&spot, FileType::Symlink, special, &attributes),
            EntryType::Link => self.hard_link(&spot, Path::new(OsStr::from_bytes(&member.link))),
            EntryType::Char => self.node(&spot, FileType::CharacterDevice, special, &attributes),
            EntryType::Block => self.node(&spot, FileType::BlockDevice, special, &attributes),
            EntryType::Fifo => self.node(&spot, FileType::Fifo, (b"", 0), &attributes),
            other => Err(self.refused(&shown, format!("entries of type {other:?} are not known"))),
        }
    }

    fn nowhere(&self, shown: &Path, why: Nowhere) -> Error {
        match why {
            Nowhere::Refused(why) => self.refused(shown, why),
            Nowhere::Failed(error) => self.failed(shown, error),
        }
    }

    /// Converts a path from the archive to a path relative to the layer. A leading slash is ignored. Refuses a
    /// path that contains `..` or a NUL byte, or that is nested too deeply.
    fn inside(&self, shown: &Path) -> Result<PathBuf, Error> {
        let mut path = PathBuf::new();
        for part in shown.components() {
            match part {
                Component::Normal(name) if name.as_bytes().contains(&0) => {
                    return Err(self.refused(shown, "its name has a zero byte"));
                }
                Component::Normal(name) => path.push(name),
                Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
                Component::ParentDir => {
                    return Err(self.refused(shown, "its path has \"..\" in it"));
                }
            }
        }
        if path.components().count() > DEPTH_MAX {
            let why = format!("directories are nested more than {DEPTH_MAX} levels deep");
            return Err(self.refused(shown, why));
        }
        Ok(path)
    }

    /// Creates an entry, and replaces any earlier entry with the same name. Returns whether the replaced entry was
    /// a whiteout.
    fn make(
        &mut self,
        spot: &Spot<'_>,
        mut make: impl FnMut() -> Result<(), Errno>,
    ) -> Result<bool, Error> {
        let made = make();
        if made != Err(Errno::EXIST) {
            return made.map(|()| false).map_err(|error| self.failed(spot.shown, error));
        }
        let was_deleted = self.clear(spot)?;
        make().map_err(|error| self.failed(spot.shown, error))?;
        Ok(was_deleted)
    }

    fn clear(&mut self, spot: &Spot<'_>) -> Result<bool, Error> {
        let dir = &spot.place.dir;
        let old = statat(dir, spot.name, AtFlags::SYMLINK_NOFOLLOW)
            .map_err(|error| self.failed(spot.shown, error))?;
        self.places.forget();
        let kind = FileType::from_raw_mode(old.st_mode);
        if kind == FileType::Directory {
            // Removing by path is safe, because the path has no links and no other process writes here.
            let path = self.places.base.join(&spot.place.path).join(spot.name);
            fs::remove_dir_all(&path).map_err(Error::io("replace", &path))?;
            return Ok(false);
        }
        unlinkat(dir, spot.name, AtFlags::empty())
            .map_err(|error| self.failed(spot.shown, error))?;
        Ok(self.is_whiteout(kind, old.st_rdev))
    }

    fn is_whiteout(&self, kind: FileType, device: u64) -> bool {
        self.form != Form::Files && kind == FileType::CharacterDevice && device == 0
    }

    fn whiteout(&mut self, spot: &Spot<'_>) -> Result<(), Error> {
        let name = spot.name.as_bytes();
        if name == OPAQUE_WHITEOUT {
            if spot.place.path.as_os_str().is_empty() {
                self.contents.is_opaque = true;
            }
            let hidden = self.places.hide(&spot.place.path);
            return hidden.map_err(|error| self.failed(spot.shown, error));
        }
        let deleted = &name[WHITEOUT.len()..];
        if deleted.starts_with(WHITEOUT) {
            // Names with a double prefix are internal files of aufs.
            return Ok(());
        }
        if matches!(deleted, b"" | b"." | b"..") {
            return Err(self.refused(spot.shown, "it would delete a directory above it"));
        }
        let deleted = OsStr::from_bytes(deleted);
        let dir = &spot.place.dir;
        match mknodat(dir, deleted, FileType::CharacterDevice, Mode::empty(), 0) {
            // The layer already has an entry with that name. If that entry is a directory, mark it as opaque.
            // Otherwise, overlayfs would merge the entry with the deleted directory in the lower layers.
            Err(Errno::EXIST) => match self.places.hide(&spot.place.path.join(deleted)) {
                Err(Errno::NOTDIR | Errno::LOOP) => Ok(()),
                hidden => hidden.map_err(|error| self.failed(spot.shown, error)),
            },
            made => made.map_err(|error| self.failed(spot.shown, error)),
        }
    }

    fn directory(&mut self, spot: &Spot<'_>, attributes: &Attributes) -> Result<(), Error> {
        let dir = &spot.place.dir;
        let path = spot.place.path.join(spot.name);
        let is_there = statat(dir, spot.name, AtFlags::SYMLINK_NOFOLLOW)
            .is_ok_and(|old| FileType::from_raw_mode(old.st_mode) == FileType::Directory);
        let mode = Mode::from_raw_mode(0o700);
        if !is_there && self.make(spot, || mkdirat(dir, spot.name, mode))? {
            self.places.hide(&path).map_err(|error| self.failed(spot.shown, error))?;
        }
        open_directory(dir, spot.name)
            .and_then(|made| attributes.set(made))
            .map_err(|error| self.failed(spot.shown, error))
    }

    /// Creates a file of `size` bytes. `parts` lists the offset and length of each range that holds data, and
    /// `content` supplies that data. The rest of the file consists of holes. Returns the CRC-32C of the parts.
    fn file<R: Read>(
        &mut self,
        spot: &Spot<'_>,
        (size, parts): (u64, &[(u64, u64)]),
        content: &mut R,
        attributes: &Attributes,
    ) -> Result<u32, Error> {
        let mut made = None;
        self.make(spot, || {
            made = create(&spot.place.dir, spot.name, FileType::RegularFile.as_raw_mode(), b"", 0)?;
            Ok(())
        })?;
        let mut file = made.expect("`make` has created the file");
        let mut sum = 0;
        for part in parts {
            sum = self.part(&mut file, *part, content, spot.shown, sum)?;
        }
        let is_whole = *parts == [(0, size)];
        if is_whole && self.form != Form::Files {
            set_sum(&file, sum);
        }
        // If the file ends with a hole, the writes have not extended it to its full size.
        let sized = if is_whole { Ok(()) } else { ftruncate(&file, size) };
        sized
            .and_then(|()| attributes.set(&file))
            .map_err(|error| self.failed(spot.shown, error))?;
        Ok(sum)
    }

    /// Writes a part of a file. Returns the checksum `sum`, updated with the part's content.
    fn part<R: Read>(
        &mut self,
        file: &mut File,
        (offset, mut left): (u64, u64),
        content: &mut R,
        shown: &Path,
        mut sum: u32,
    ) -> Result<u32, Error> {
        let errno = |error: io::Error| Errno::from_io_error(&error).unwrap_or(Errno::IO);
        if offset > 0 {
            let moved = file.seek(SeekFrom::Start(offset)).map_err(errno);
            moved.map_err(|error| self.failed(shown, error))?;
        }
        while left > 0 {
            let part = self.buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            let count = match content.read(&mut self.buffer[..part]) {
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                read => read,
            };
            let count = count.map_err(|why| Error::Damaged { what: self.form.to_string(), why })?;
            file.write_all(&self.buffer[..count])
                .map_err(errno)
                .and_then(|()| self.room.take(&*file, count as u64))
                .map_err(|error| self.failed(shown, error))?;
            sum = crc32c::crc32c_append(sum, &self.buffer[..count]);
            left -= count as u64;
        }
        Ok(sum)
    }

    fn node(
        &mut self,
        spot: &Spot<'_>,
        kind: FileType,
        (target, device): (&[u8], u64),
        attributes: &Attributes,
    ) -> Result<(), Error> {
        let (dir, name) = (&spot.place.dir, spot.name);
        self.make(spot, || create(dir, name, kind.as_raw_mode(), target, device).map(drop))?;
        attributes.set_unopened(dir, name, kind).map_err(|error| self.failed(spot.shown, error))
    }

    /// Creates a hard link to a file of this layer. If only a lower layer has the file, the link points to a copy
    /// of the file.
    fn hard_link(&mut self, spot: &Spot<'_>, target: &Path) -> Result<(), Error> {
        let target = self.inside(target)?;
        let old = target
            .file_name()
            .ok_or_else(|| self.refused(spot.shown, "it is a link without a target"))?;
        let above = target.parent().unwrap_or(Path::new(""));
        let above =
            self.places.resolve(above, false).map_err(|why| self.nowhere(spot.shown, why))?;
        let real = above.join(old);
        if spot.place.path.join(spot.name) == real {
            return Err(self.refused(spot.shown, "it is a link to itself"));
        }
        let from = match open(self.places.root(), &above, OFlags::PATH | OFlags::DIRECTORY) {
            Ok(from) => match statat(&from, old, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(stat) => Some((from, stat)),
                Err(Errno::NOENT) => None,
                Err(error) => return Err(self.failed(spot.shown, error)),
            },
            Err(Errno::NOENT | Errno::NOTDIR) => None,
            Err(error) => return Err(self.failed(spot.shown, error)),
        };
        let Some((from, stat)) = from else { return self.copy_up(spot, &real) };
        let kind = FileType::from_raw_mode(stat.st_mode);
        if kind == FileType::Directory || self.is_whiteout(kind, stat.st_rdev) {
            let why = format!("it is a link to {}, which is not a file", plain(&target));
            return Err(self.refused(spot.shown, why));
        }
        self.make(spot, || linkat(&from, old, &spot.place.dir, spot.name, AtFlags::empty()))?;
        Ok(())
    }

    fn copy_up(&mut self, spot: &Spot<'_>, target: &Path) -> Result<(), Error> {
        let failed = |error| Error::errno("read", target)(error);
        let found = self.places.below(target).map_err(failed)?;
        let Some(found) = found else {
            let why = format!("it is a link to {}, which does not exist", plain(target));
            return Err(self.refused(spot.shown, why));
        };
        let attributes = Attributes::of_stat(&found.stat);
        match found.kind() {
            FileType::RegularFile => {
                let mut file =
                    File::open(path_of(&found.file)).map_err(Error::io("read", target))?;
                let attributes = attributes.with_xattrs(&file).map_err(failed)?;
                let size = u64::try_from(found.stat.st_size).unwrap_or_default();
                let copied = self.file(spot, (size, &[(0, size)]), &mut file, &attributes)?;
                match sum(&file).filter(|stored| *stored != copied) {
                    None => Ok(()),
                    Some(_other) => {
                        let why = io::Error::other("its content has changed on the disk");
                        Err(Error::Damaged { what: plain(target), why })
                    }
                }
            }
            FileType::Symlink => {
                let to = found.target().map_err(failed)?;
                self.node(spot, FileType::Symlink, (to.as_os_str().as_bytes(), 0), &attributes)
            }
            _other => {
                let why = format!("it is a link to {}, which is not a file", plain(target));
                Err(self.refused(spot.shown, why))
            }
        }
    }
}

/// Reads the data after the last member, because digests and checksums also cover that data. Returns the number of
/// bytes read.
pub(super) fn drain(mut rest: impl Read) -> io::Result<u64> {
    io::copy(&mut rest, &mut io::sink())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Tar;

    #[test(needs(ROOT))]
    fn only_a_layer_has_a_limit_for_its_entries() {
        let archive = Tar::new().dir("a").file("b", "").file("last", "").bytes();
        let write = |form: Form, left: u64| {
            let dir = tempfile::tempdir().unwrap();
            let room = DiskReserve::new(0);
            let mut tree = Tree::new(form, dir.path(), LowerLayers::default(), room).unwrap();
            // Writing millions of entries would take minutes.
            tree.contents.members = MEMBERS_MAX - left;
            let written = tree.write(&mut Members::new(archive.as_slice()));
            (written.map_err(|error| error.to_string()), dir.path().join("last").exists())
        };
        let layer = Form::Layer(Digest::of(&archive));
        assert_eq!(write(layer, 3).0.unwrap().members, MEMBERS_MAX);
        let (written, has_last) = write(layer, 2);
        let error = written.unwrap_err();
        assert!(error.contains("the layer has more than 10000000 files"), "{error}");
        assert!(!has_last, "an entry beyond the limit was written");
        assert_eq!(write(Form::Files, 2).0.unwrap().members, MEMBERS_MAX + 1);
    }
}
