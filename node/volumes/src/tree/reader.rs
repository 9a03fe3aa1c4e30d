//! Walks a tree that containers may be changing, and emits what differs from the previous pass.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::CWD;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use swarm_file::shown::plain;
use swarm_file::tree::{Attributes, Entry, HardLinks, Step, Walk, extent, open_directory};

use super::changes::{Changes, Pass, Stamp, ctime};
use super::edit::{Edit, Hasher, Meta, Name, PIECE_MAX, Piece, Sink};
use crate::error::Error;

/// The memory for the paths of files, and again for those of hard links. Each pass copies further files anew.
pub(crate) const PATHS_MAX: usize = 256 << 20;
/// The memory of a path besides its bytes.
pub(crate) const PATH_COST: usize = 128;

/// What the copy has of one file. Of several hard links, only the first is known.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Known {
    pub(super) stamp: Option<Stamp>,
    pub(crate) pieces: Vec<Piece>,
}

/// The original's side of a copy. It must not be used again after an error.
pub(crate) struct Reader {
    root: PathBuf,
    /// The entries of the top directory that are copied; all if there are none.
    only: Vec<String>,
    hasher: Hasher,
    /// By path.
    pub(crate) known: BTreeMap<Vec<u8>, Known>,
}

impl Reader {
    pub(crate) fn new(root: PathBuf, only: Vec<String>, hasher: Hasher) -> Self {
        Self { root, only, hasher, known: BTreeMap::new() }
    }

    /// Gives `sink` the edits that bring the copy up to date.
    pub(crate) fn pass(&mut self, pass: Pass, sink: &mut dyn Sink) -> Result<(), Error> {
        let changes = Changes::begin(&self.root, pass)?;
        let (mut before, buffer) = (std::mem::take(&mut self.known), vec![0; PIECE_MAX as usize]);
        let mut emitter = Emitter { sink, changes, hasher: &self.hasher, buffer };
        let mut used = 0_usize;
        walk(&self.root, &self.only, &mut |path, found| {
            let known = emitter.entry(path, found, before.remove(path).unwrap_or_default())?;
            used = used.saturating_add(path.len() + PATH_COST);
            self.known.extend(known.filter(|_| used < PATHS_MAX).map(|it| (path.to_vec(), it)));
            Ok(())
        })
    }
}

/// The disk space that a copy of a tree takes.
pub(crate) fn size(root: &Path, only: &[String]) -> Result<u64, Error> {
    let mut bytes = 0;
    walk(root, only, &mut |_path, found| {
        bytes += match found {
            Found::Leaf(entry) => entry.about.blocks() * 512,
            Found::Directory => 4096,
            Found::Link(_) | Found::End(_) => 0,
        };
        Ok(())
    })?;
    Ok(bytes)
}

/// The time of the last change of anything in a tree.
pub(crate) fn last_change(root: &Path) -> Result<Duration, Error> {
    let mut last = Duration::ZERO;
    walk(root, &[], &mut |path, found| {
        last = last.max(match found {
            Found::Leaf(entry) => ctime(&entry.about),
            Found::End(dir) => ctime(&dir.metadata().map_err(unreadable(path))?),
            Found::Directory | Found::Link(_) => Duration::ZERO,
        });
        Ok(())
    })?;
    Ok(last)
}

enum Found<'a> {
    Directory,
    /// A directory after all its entries.
    End(&'a File),
    /// Anything else, opened only as a path.
    Leaf(&'a Entry),
    /// Another name of the file at this path.
    Link(&'a [u8]),
}

type Visitor<'a> = dyn FnMut(&[u8], Found<'_>) -> Result<(), Error> + 'a;

/// Visits everything but sockets. Paths begin with `.`.
fn walk(root: &Path, only: &[String], visit: &mut Visitor<'_>) -> Result<(), Error> {
    let top = open_directory(CWD, root).map_err(Error::errno("open", root))?;
    let (mut walk, mut links) = (Walk::default(), HardLinks::new(PATHS_MAX));
    let names = walk.enter(top, ".".into()).map_err(Error::io("list", root))?;
    names.retain(|name| only.is_empty() || only.iter().any(|it| name == it.as_str()));
    while let Some(step) = walk.step().map_err(|(path, why)| Error::refused(&path, why))? {
        let (found, shown) = match step {
            Step::Entry(dir, name, path) => (Entry::find(dir, &name, path.clone()), path),
            Step::End(dir, path) => {
                // Other slots may change the top directory meanwhile, which the empty path expresses.
                let path =
                    Some(path.as_os_str().as_bytes()).filter(|it| *it != b"." || only.is_empty());
                visit(path.unwrap_or_default(), Found::End(&dir))?;
                continue;
            }
        };
        let enter = |it: Entry| match it.about.is_dir() {
            true => walk.enter(it.open()?, it.path.clone()).map(|_| it),
            false => Ok(it),
        };
        let path = shown.as_os_str().as_bytes();
        let entry = match found.and_then(enter) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            found => found.map_err(unreadable(path))?,
        };
        walk.check(0).map_err(|(path, why)| Error::refused(&path, why))?;
        match links.first(&entry) {
            Some(first) => visit(path, Found::Link(first.as_os_str().as_bytes()))?,
            None if entry.about.is_dir() => visit(path, Found::Directory)?,
            None if entry.about.file_type().is_socket() => {}
            None => match links.note(&entry) {
                true => visit(path, Found::Leaf(&entry))?,
                false => return Err(Error::refused(&shown, "the volume has too many hard links")),
            },
        }
    }
    Ok(())
}

fn as_path(path: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(path))
}

fn unreadable(path: &[u8]) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { what: "read", path: plain(as_path(path)).into(), source }
}

struct Emitter<'a> {
    sink: &'a mut dyn Sink,
    changes: Changes,
    hasher: &'a Hasher,
    buffer: Vec<u8>,
}

impl Emitter<'_> {
    fn entry(
        &mut self,
        path: &[u8],
        found: Found<'_>,
        before: Known,
    ) -> Result<Option<Known>, Error> {
        self.sink.check()?;
        let name: Name = path.rsplit(|it| *it == b'/').next().unwrap_or_default().to_vec();
        let (entry, about) = match found {
            Found::Directory => return self.emit(Edit::Enter(name)).map(|()| None),
            Found::End(dir) => return self.emit(Edit::Leave(self.meta(path, dir)?)).map(|()| None),
            Found::Link(first) => {
                return self.emit(Edit::Link(name, first.to_vec())).map(|()| None);
            }
            Found::Leaf(entry) => (entry, &entry.about),
        };
        let size = about.len();
        if before.stamp.is_some_and(|it| it.matches(about)) {
            return self.emit(Edit::Keep(name, size)).map(|()| Some(before));
        }
        let mut known = Known { stamp: self.changes.stamp(about), pieces: Vec::new() };
        if about.is_file() {
            let file = entry.open().map_err(unreadable(path))?;
            let is_new = before.pieces.is_empty();
            self.emit(Edit::Open { name, size, is_new })?;
            if !(is_new && self.sink.reflink(&file)) {
                known.pieces = self.content(path, &file, size, &before.pieces)?;
            }
            self.emit(Edit::Close(self.meta(path, &file)?))?;
        } else {
            let target = entry.target().map_err(unreadable(path))?;
            self.emit(Edit::Special(name, self.meta(path, &entry.handle)?, target))?;
        }
        Ok(Some(known))
    }

    fn emit(&mut self, edit: Edit) -> Result<(), Error> {
        self.sink.apply(edit, &[])
    }

    /// The attributes of a file or directory whose content has been read.
    fn meta(&self, path: &[u8], file: &File) -> Result<Meta, Error> {
        let about = file.metadata().map_err(unreadable(path))?;
        if !path.is_empty() && self.changes.is_torn(&about) {
            return Err(Error::Torn { entry: plain(as_path(path)) });
        }
        let xattrs = match (about.is_file() || about.is_dir())
            .then(|| Attributes::of_volume(file))
            .transpose()
        {
            // An attribute was just removed, so the next pass reads the others.
            Err(Errno::NODATA) if self.changes.pass == Pass::Live => None,
            read => read.map_err(io::Error::from).map_err(unreadable(path))?,
        };
        Ok(Meta {
            mode: about.mode(),
            owner: (about.uid(), about.gid()),
            modified: (about.mtime(), about.mtime_nsec()),
            device: about.rdev(),
            xattrs: xattrs.unwrap_or_default(),
        })
    }

    /// Emits the pieces that are not among those `before`, and the new holes. Returns all pieces.
    fn content(
        &mut self,
        path: &[u8],
        file: &File,
        size: u64,
        before: &[Piece],
    ) -> Result<Vec<Piece>, Error> {
        let (mut pieces, mut at, mut end) = (Vec::new(), 0, 0);
        while at < size {
            if at >= end {
                let (start, stop) =
                    extent(file, at).map_err(io::Error::from).map_err(unreadable(path))?;
                self.punch(before, at, start.min(size))?;
                (at, end) = (start, stop.min(size));
                continue;
            }
            self.sink.check()?;
            let length = (at + 1).next_multiple_of(PIECE_MAX.into()).min(end) - at;
            let length = u32::try_from(length).unwrap_or(PIECE_MAX);
            let content = &mut self.buffer[..length as usize];
            match file.read_exact_at(content, at) {
                // The file has become shorter, which its ctime shows.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    return self.punch(before, at, size).map(|()| pieces);
                }
                read => read.map_err(unreadable(path))?,
            }
            let piece = Piece { offset: at, length, sum: self.hasher.sum(content) };
            if before.get(before.partition_point(|it| it.offset < at)) != Some(&piece) {
                self.sink.apply(Edit::Write(piece), content)?;
            }
            pieces.push(piece);
            at = piece.end();
        }
        Ok(pieces)
    }

    /// Removes what the copy has between `from` and `to`.
    fn punch(&mut self, before: &[Piece], from: u64, to: u64) -> Result<(), Error> {
        let later = &before[before.partition_point(|it| it.end() <= from)..];
        for piece in later.iter().take_while(|it| it.offset.max(from) < to) {
            let start = piece.offset.max(from);
            let length = piece.end().min(to).saturating_sub(start);
            self.emit(Edit::Punch(start, u32::try_from(length).unwrap_or(PIECE_MAX)))?;
        }
        Ok(())
    }
}
