//! Owner, mode, time and extended attributes of a file. The attributes are set in a fixed order. The owner comes
//! first, because changing the owner clears set-user-ID bits and capabilities.

use std::ffi::OsStr;
use std::os::fd::AsFd;

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, XattrFlags, chmod,
    chownat, fchmod, fchown, fgetxattr, flistxattr, flistxattr_query, fremovexattr, fsetxattr,
    fstat, futimens, openat, utimensat,
};
use rustix::io::Errno;

use super::confined::path_of;

/// The kernel's size limit for the list of attribute names, and for one value.
const XATTR_MAX: usize = 64 << 10;

/// Extended attributes: names and values.
pub type Xattrs = Vec<(Vec<u8>, Vec<u8>)>;

/// The metadata of a file.
#[derive(Debug, Clone)]
pub struct Attributes {
    /// Permission bits.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
    /// The modification time, in seconds since 1970.
    pub mtime: i64,
    nanoseconds: i32,
    xattrs: Xattrs,
    /// Whether the file is in a volume, which keeps more extended attributes than a layer.
    is_of_volume: bool,
}

/// The attributes that hold a file's access control list, and the list that a directory passes on to new files.
const ACLS: [&[u8]; 2] = [b"system.posix_acl_access", b"system.posix_acl_default"];
/// The prefixes of the attributes with which a machine's security modules label or sign its files, and of those
/// in which XFS shows its own records.
const OF_MACHINE: [&[u8]; 6] = [
    b"trusted.SGI_",
    b"security.selinux",
    b"security.ima",
    b"security.evm",
    b"security.SMACK",
    b"security.apparmor",
];

/// Whether an extended attribute of a file in a volume is part of the volume's data.
fn is_data(name: &[u8]) -> bool {
    let is_in = |prefixes: &[&[u8]]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    ACLS.contains(&name) || is_in(&[b"user.", b"trusted.", b"security."]) && !is_in(&OF_MACHINE)
}

/// Whether an extended attribute belongs to the file itself, rather than to the original machine or file system.
/// The attributes of overlayfs are excluded, because they would affect how other layers are merged.
fn is_taken(name: &[u8]) -> bool {
    name == b"security.capability"
        || name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")
}

fn id(id: u64) -> Result<u32, &'static str> {
    // The kernel treats the highest id as "leave unchanged".
    let id = u32::try_from(id).ok().filter(|id| *id != u32::MAX);
    id.ok_or("its owner is not a valid user id")
}

impl Attributes {
    /// The attributes of a directory that the archive does not describe.
    pub fn usual() -> Self {
        Self {
            mode: 0o755,
            uid: 0,
            gid: 0,
            mtime: 0,
            nanoseconds: 0,
            xattrs: Vec::new(),
            is_of_volume: false,
        }
    }

    /// The attributes of a file from an archive or another node, without its time.
    ///
    /// # Errors
    /// When its owner or group is not a valid number; the error is a message for the user.
    pub fn new(
        mode: u32,
        (uid, gid): (u64, u64),
        mut xattrs: Xattrs,
        is_of_volume: bool,
    ) -> Result<Self, &'static str> {
        xattrs.retain(|(name, _value)| if is_of_volume { is_data(name) } else { is_taken(name) });
        Ok(Self {
            mode: mode & 0o7777,
            uid: id(uid)?,
            gid: id(gid)?,
            xattrs,
            is_of_volume,
            ..Self::usual()
        })
    }

    /// Sets the modification time.
    #[must_use]
    pub fn at(self, mtime: i64, nanoseconds: i64) -> Self {
        Self {
            mtime,
            nanoseconds: (nanoseconds.rem_euclid(1_000_000_000)).try_into().unwrap_or(0),
            ..self
        }
    }

    /// The attributes of a file on the disk, without its extended attributes.
    pub fn of_stat(stat: &Stat) -> Self {
        let mode = stat.st_mode & 0o7777;
        let (uid, gid, mtime) = (stat.st_uid, stat.st_gid, stat.st_mtime);
        Self { mode, uid, gid, mtime, ..Self::usual() }
    }

    /// The extended attributes of an open file in a volume, without the labels of security modules.
    pub fn of_volume(file: impl AsFd) -> Result<Xattrs, Errno> {
        Ok(Self { is_of_volume: true, ..Self::usual() }.with_xattrs(file)?.xattrs)
    }

    /// The extended attributes that belong to a file.
    pub fn xattrs(&self) -> &[(Vec<u8>, Vec<u8>)] {
        &self.xattrs
    }

    /// Whether the file gives capabilities to the process that executes it.
    pub fn has_capabilities(&self) -> bool {
        self.xattrs.iter().any(|(name, _value)| name == b"security.capability")
    }

    /// Adds the extended attributes of the open file.
    ///
    /// # Errors
    /// When the attributes cannot be read.
    pub fn with_xattrs(mut self, file: impl AsFd) -> Result<Self, Errno> {
        // Most files have no extended attributes, so they need no buffers.
        match flistxattr_query(&file) {
            Ok(0) | Err(Errno::OPNOTSUPP) => return Ok(self),
            size => size?,
        };
        let (mut names, mut value) = (vec![0; XATTR_MAX], vec![0; XATTR_MAX]);
        let length = flistxattr(&file, &mut names[..])?;
        let is_kept: fn(&[u8]) -> bool = if self.is_of_volume { is_data } else { is_taken };
        for name in names[..length].split(|byte| *byte == 0).filter(|name| is_kept(name)) {
            let length = fgetxattr(&file, name, &mut value[..])?;
            self.xattrs.push((name.to_vec(), value[..length].to_vec()));
        }
        Ok(self)
    }

    /// The times to set.
    pub fn times(&self) -> Timestamps {
        let time = Timespec { tv_sec: self.mtime, tv_nsec: self.nanoseconds.into() };
        Timestamps { last_access: time, last_modification: time }
    }

    fn owner(&self) -> (Option<Uid>, Option<Gid>) {
        (Some(Uid::from_raw(self.uid)), Some(Gid::from_raw(self.gid)))
    }

    /// Sets all attributes of an open file or directory. A directory's modification time changes again if an entry
    /// is created in it later.
    ///
    /// # Errors
    /// When the system refuses one of the attributes.
    pub fn set(&self, file: impl AsFd) -> Result<(), Errno> {
        let (uid, gid) = self.owner();
        fchown(&file, uid, gid)?;
        // A new file has inherited the default list of its directory. Most files have no list to remove.
        for name in ACLS.into_iter().filter(|_| self.is_of_volume) {
            fremovexattr(&file, name).ok();
        }
        for (name, value) in &self.xattrs {
            fsetxattr(&file, name.as_slice(), value, XattrFlags::empty())?;
        }
        // The mode comes after the attributes: only root can set those of a read-only file.
        fchmod(&file, Mode::from_raw_mode(self.mode))?;
        futimens(&file, &self.times())
    }

    /// Sets the owner, mode and time of a new link, device or pipe, without opening it. A task that reaches `dir`
    /// may have put another file in its place.
    pub fn set_unopened(
        &self,
        dir: impl AsFd + Copy,
        name: &OsStr,
        kind: FileType,
    ) -> Result<(), Errno> {
        let entry =
            openat(dir, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        let stat = fstat(&entry)?;
        if FileType::from_raw_mode(stat.st_mode) != kind || stat.st_nlink > 1 {
            return Err(Errno::EXIST);
        }
        let (uid, gid) = self.owner();
        chownat(&entry, "", uid, gid, AtFlags::EMPTY_PATH)?;
        utimensat(dir, name, &self.times(), AtFlags::SYMLINK_NOFOLLOW)?;
        if kind == FileType::Symlink {
            Ok(())
        } else {
            chmod(path_of(&entry), Mode::from_raw_mode(self.mode))
        }
    }
}

#[cfg(test)]
mod tests {

    use std::fs;
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    #[test]
    fn a_file_that_has_replaced_a_new_pipe_keeps_its_attributes() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = fs::File::open(scratch.path()).unwrap();
        let path = |name: &str| scratch.path().join(name);
        let about = |name: &str| path(name).metadata().unwrap();
        for name in ["new", "old"] {
            rustix::fs::mknodat(&dir, name, FileType::Fifo, Mode::RUSR, 0).unwrap();
        }
        fs::write(path("file"), "").unwrap();
        fs::create_dir(path("directory")).unwrap();
        fs::hard_link(path("old"), path("hard")).unwrap();
        symlink("old", path("soft")).unwrap();

        let owner = (about("new").uid().into(), about("new").gid().into());
        let attributes = Attributes::new(0o707, owner, Vec::new(), true).unwrap();
        for name in ["new", "file", "directory", "hard", "soft"] {
            let before = (about(name).mode(), about(name).mtime());
            let is_set = attributes.set_unopened(&dir, OsStr::new(name), FileType::Fifo).is_ok();
            let has_changed = before != (about(name).mode(), about(name).mtime());
            assert_eq!([is_set, has_changed], [name == "new"; 2], "{name}");
        }
    }
}
