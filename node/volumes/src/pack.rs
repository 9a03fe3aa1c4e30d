//! Packs the files of a volume into a tar stream, with owners, modes, extended attributes, hard links and holes,
//! so that a database can run on the copy.

use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::CWD;
use swarm_file::archive::{EntryType, Extents, Member, WriteError, Writer};
use swarm_file::shown::plain;
use swarm_file::tree::{Attributes, Entry, HardLinks, Step, Walk, open_directory};

use crate::Error;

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
    let root = open_directory(CWD, from).map_err(Error::errno("open", from))?;
    let (walk, left_out) = Default::default();
    let mut packer =
        Packer { out: Writer::new(out), walk, links: HardLinks::new(usize::MAX), left_out };
    packer.add(&Entry::new(root, ".".into()).map_err(unreadable(from))?)?;
    while let Some(step) = packer.walk.step().map_err(|(path, why)| Error::refused(&path, why))? {
        if let Step::Entry(dir, name, path) = step {
            let entry = Entry::find(dir, &name, path.clone()).map_err(unreadable(&path))?;
            // An import counts the level of a file, too.
            packer.walk.check(1).map_err(|(_, why)| Error::refused(&path, why))?;
            packer.add(&entry)?;
        }
    }
    packer.out.finish().map_err(Error::Unread).map(|()| packer.left_out)
}

struct Packer<W> {
    out: Writer<W>,
    walk: Walk,
    links: HardLinks,
    left_out: SkippedFiles,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, entry: &Entry) -> Result<(), Error> {
        let (failed, about) = (&unreadable(&entry.path), &entry.about);
        let Some(mut member) = Member::of(entry).map_err(failed)? else {
            if self.left_out.count == 0 {
                self.left_out.first = plain(&entry.path);
            }
            self.left_out.count += 1;
            return Ok(());
        };
        // A new file may have the inode of one that was deleted meanwhile.
        match self.links.first(entry).filter(|_| about.nlink() > 1) {
            Some(first) => {
                (member.kind, member.link) =
                    (EntryType::Link, first.as_os_str().as_bytes().to_vec())
            }
            None => _ = self.links.note(entry),
        }
        if member.kind.is_file() || member.kind.is_dir() {
            let file = entry.open().map_err(failed)?;
            member.xattrs = Attributes::of_volume(&file)
                .map_err(Error::errno("read the attributes of", &entry.path))?;
            if member.kind.is_file() {
                let has_holes = about.blocks().saturating_mul(512) < about.len();
                member.extents = has_holes.then(|| Extents::of(&file, about.len())).flatten();
                return self.out.add_file(&member, &file).map_err(|error| match error {
                    WriteError::Input(why) => failed(why),
                    WriteError::Output(why) => Error::Unread(why),
                });
            }
            member.path.push(b'/');
            self.walk.enter(file, entry.path.clone()).map_err(failed)?;
        }
        self.out.add(&member, &[]).map_err(Error::Unread)
    }
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        let what = match error.kind() {
            ErrorKind::NotFound => "it was removed",
            ErrorKind::UnexpectedEof => "it became shorter",
            _ => return Error::io("read", path)(error),
        };
        Error::refused(
            path,
            format!("{what} while it was read: stop the tasks that use the volume"),
        )
    }
}
