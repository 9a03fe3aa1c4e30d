//! Packs a directory into a tar stream.

use std::fs::Metadata;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, OFlags, PROC_SUPER_MAGIC, fstat, fstatfs};
use swarm_file::archive::{Member, WriteError, Writer};
use swarm_file::shown::plain;
use swarm_file::tree::{Entry, Step, Walk};

use super::confined_path::{self, Links};
use super::{ArchiveError, SkippedFiles};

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

    let kind = FileType::from_raw_mode(stat.st_mode);
    let flags = match kind {
        FileType::RegularFile => OFlags::RDONLY | OFlags::NONBLOCK,
        FileType::Directory => OFlags::RDONLY | OFlags::DIRECTORY,
        other => return Err(ArchiveError::refused(shown, word(other))),
    };
    let opened = confined_path::open_with(&root, path, flags, links).map_err(failed)?;
    pack_all(
        Entry::new(opened.into(), name.to_owned()).map_err(unreadable(name))?,
        Style::Plain,
        out,
    )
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
    pack_all(
        Entry::find_open(dir, inner, name.to_owned()).map_err(unreadable(name))?,
        Style::Docker,
        out,
    )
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

fn pack_all(first: Entry, style: Style, mut out: impl Write) -> Result<SkippedFiles, ArchiveError> {
    let (walk, left_out) = Default::default();
    let mut packer = Packer { out: Writer::with_gnu_names(&mut out), style, walk, left_out };
    packer.add(first)?;
    while let Some(step) =
        packer.walk.step().map_err(|(path, why)| ArchiveError::refused(&path, why))?
    {
        if let Step::Entry(dir, name, path) = step {
            let entry = Entry::find_open(dir, &name, path.clone()).map_err(unreadable(&path))?;
            packer.add(entry)?;
        }
    }
    packer.out.finish().map_err(ArchiveError::Unread).map(|()| packer.left_out)
}

struct Packer<'a> {
    out: Writer<&'a mut dyn Write>,
    style: Style,
    walk: Walk,
    left_out: SkippedFiles,
}

impl Packer<'_> {
    fn add(&mut self, entry: Entry) -> Result<(), ArchiveError> {
        let (name, failed) = (&entry.path, &unreadable(&entry.path));
        let Some(mut member) = Member::of(&entry).map_err(failed)? else {
            self.left_out.add_socket(name);
            return Ok(());
        };
        (member.mode, member.mtime) = (Some(entry.about.mode() & 0o777), member.mtime.max(0));
        if self.style == Style::Plain && member.path.starts_with(b"./") {
            member.path.drain(..2);
        }
        let is_of_kernel =
            |it: rustix::fs::StatFs| [PROC_SUPER_MAGIC, SYSFS_MAGIC].contains(&it.f_type);
        match entry.kind() {
            FileType::RegularFile => {
                self.out.add_file(&member, &entry.handle).map_err(|error| match error {
                    WriteError::Input(why) => failed(why),
                    WriteError::Output(why) => ArchiveError::Unread(why),
                })?;
                let version = |it: &Metadata| (it.len(), it.mtime(), it.mtime_nsec());
                if entry
                    .handle
                    .metadata()
                    .is_ok_and(|after| version(&after) != version(&entry.about))
                {
                    let name = plain(name);
                    self.left_out.add(format!(
                        "{name} changed while it was read: the copy may be inconsistent"
                    ));
                }
                return Ok(());
            }
            FileType::Directory
                if self.style == Style::Docker
                    && fstatfs(&entry.handle).is_ok_and(is_of_kernel) => {}
            FileType::Directory => {
                _ = self.walk.enter(entry.handle, name.clone()).map_err(failed)?
            }
            FileType::Symlink => {}
            other if self.style == Style::Plain => {
                return Err(ArchiveError::refused(name, word(other)));
            }
            _ => {}
        }
        self.out.add(&member, &[]).map_err(ArchiveError::Unread)
    }
}

fn unreadable(name: &Path) -> impl Fn(io::Error) -> ArchiveError {
    move |source| match rustix::io::Errno::from_io_error(&source) {
        Some(error) => ArchiveError::at("read", name, error),
        None => ArchiveError::Io { what: "read", path: plain(name), source },
    }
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
