//! Turns a directory into blobs.
//!
//! A tenant may change the directory meanwhile. Each entry is therefore looked up once, relative to its open
//! parent, and is then used only through its descriptor. Links are not followed, and mounts are left out.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::{File, Metadata};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{self, FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use serde_json::{Value, json};
use swarm_file::tree::{Attributes, DEPTH_MAX, is_name, path_of};
use swarm_volumes::Pass;

use crate::content::{Chunker, Sink, Source, TOO_LARGE};
use crate::crypto::{Id, to_base64};
use crate::error::Error;
use crate::pack::Kind;
use crate::round::Round;
use crate::store::Store;
use crate::tree::{Node, ROOT, TREE_MAX, TYPES, go_mode, quote, time_text};
use crate::tree_blob::TreeWriter;

/// The most chunks of a file. Each takes 67 bytes in the JSON of its directory.
const CHUNKS_MAX: usize = TREE_MAX / 67;
/// The memory that a name takes besides its text.
const NAME_BYTES: usize = 32;

/// The name of an entry in the top directory, and the file that is saved in its place.
pub(crate) type Substitute<'a> = Option<(&'a str, &'a File)>;

struct Walk<'a> {
    store: &'a Store,
    substitute: Substitute<'a>,
    chunker: Chunker<'a>,
    /// Set if the walk is one of several.
    round: Option<Round<'a>>,
    /// The present entry, for messages.
    path: PathBuf,
    /// The numbers of the files with several names, by device and inode.
    links: BTreeMap<(u64, u64), u64>,
    /// The memory that a restore needs for their paths.
    link_bytes: usize,
    bytes: u64,
}

/// Returns the top tree, and the size of the files.
pub(crate) fn run<'a>(
    store: &'a Store,
    dir: &Path,
    substitute: Substitute<'a>,
    round: Option<Round<'a>>,
    sink: Sink<'a>,
) -> Result<(Id, u64), Error> {
    let root = fs::open(dir, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
    let root = root.and_then(|it| Ok((FileType::from_raw_mode(fs::fstat(&it)?.st_mode), it)));
    let (kind, root) = root.map_err(|why| Error::of_file("open", dir, &why))?;
    let (path, links) = (PathBuf::from("."), BTreeMap::new());
    let chunker = Chunker::new(store, sink, round.as_ref());
    let mut walk = Walk { store, substitute, chunker, round, path, links, link_bytes: 0, bytes: 0 };
    let node = match kind {
        FileType::Directory => {
            walk.node(root, ROOT.as_bytes(), TREE_MAX - 4096)?.unwrap_or_default()
        }
        FileType::RegularFile => walk.mounted_file(root)?,
        _ => return Err(Error::of_file("open", dir, &Errno::NOTDIR)),
    };
    Ok((walk.tree_of(&node)?, walk.bytes))
}

impl Walk<'_> {
    /// The JSON of a top directory that has only `file`.
    fn mounted_file(&mut self, file: OwnedFd) -> Result<Vec<u8>, Error> {
        let entry = self
            .node(file, swarm_volumes::MOUNTED_FILE.as_bytes(), TREE_MAX - 4096)?
            .unwrap_or_default();
        let &(_, word, bits) =
            TYPES.iter().find(|it| it.0 == FileType::Directory).expect("is listed");
        let top = Node {
            name: ROOT.to_owned(),
            kind: word.to_owned(),
            mode: bits | 0o700,
            atime: time_text(0),
            mtime: time_text(0),
            subtree: Some(self.tree_of(&entry)?),
            ..Node::default()
        };
        Ok(serde_json::to_vec(&top).expect("a node has a JSON form"))
    }

    /// Stores a directory with one entry.
    fn tree_of(&mut self, node: &[u8]) -> Result<Id, Error> {
        let mut nodes = TreeWriter::new(self.store);
        nodes.push(node, TREE_MAX).ok_or_else(|| self.failed(&TOO_LARGE))?;
        self.tree(nodes)
    }

    fn failed(&self, why: &dyn Display) -> Error {
        Error::of_file("save", &self.path, why)
    }

    /// What remains of the `room` for unfinished directories after `used` bytes.
    fn rest(&self, room: usize, used: usize) -> Result<usize, Error> {
        self.chunker.check()?;
        let rest = room.checked_sub(used + self.link_bytes).map(|_| room - used);
        rest.ok_or_else(|| self.failed(&TOO_LARGE))
    }

    fn tree(&mut self, nodes: TreeWriter<'_>) -> Result<Id, Error> {
        // Only the directories of the last pass are stored.
        if self.round.as_ref().is_some_and(|it| it.changes.pass == Pass::Live) {
            return Ok(Id::default());
        }
        let blob = nodes.finish().ok_or_else(|| self.failed(&TOO_LARGE))?;
        let id = (self.chunker.sink)(Kind::Tree, &blob)?;
        self.round.iter_mut().for_each(|it| it.needed.push((Kind::Tree, id)));
        Ok(id)
    }

    /// The JSON of an entry; `None` for a socket.
    fn node(&mut self, found: OwnedFd, name: &[u8], room: usize) -> Result<Option<Vec<u8>>, Error> {
        let found = File::from(found);
        let about = found.metadata().map_err(|why| self.failed(&why))?;
        let Some(&(kind, word, bits)) =
            TYPES.iter().find(|it| it.0 == FileType::from_raw_mode(about.mode()))
        else {
            return Ok(None);
        };
        let mtime =
            time_text(i128::from(about.mtime()) * 1_000_000_000 + i128::from(about.mtime_nsec()));
        let mut node = Node {
            name: quote(name),
            kind: word.to_owned(),
            mode: bits | go_mode(about.mode()),
            atime: mtime.clone(),
            mtime,
            uid: about.uid(),
            gid: about.gid(),
            device: about.rdev(),
            ..Node::default()
        };
        if about.nlink() > 1 && kind != FileType::Directory {
            let next = self.links.len() as u64 + 1;
            node.inode = *self.links.entry((about.dev(), about.ino())).or_insert(next);
            node.links = about.nlink();
            self.link_bytes +=
                if node.inode == next { self.path.as_os_str().len() + 64 } else { 0 };
        }
        if kind == FileType::Symlink {
            let target = fs::readlinkat(&found, "", Vec::new()).map_err(|why| self.failed(&why))?;
            node.linktarget = target.to_string_lossy().into_owned();
            node.linktarget_raw =
                target.to_str().err().map(|_| to_base64(target.as_bytes())).unwrap_or_default();
        } else if kind == FileType::RegularFile {
            self.file(found, &about, &mut node)?;
        } else if kind == FileType::Directory {
            let dir = self.reopen(found)?;
            node.extended_attributes = self.attributes(&dir)?;
            node.subtree = Some(self.directory(&dir, room)?);
            self.check_still(&dir)?;
        }
        Ok(Some(serde_json::to_vec(&node).expect("a node has a JSON form")))
    }

    fn directory(&mut self, dir: &File, mut room: usize) -> Result<Id, Error> {
        if self.path.iter().count() > DEPTH_MAX + 1 {
            return Err(
                self.failed(&format!("directories are nested more than {DEPTH_MAX} levels deep"))
            );
        }
        let (mut names, mut nodes) = (Vec::new(), TreeWriter::new(self.store));
        let entries = match fs::Dir::read_from(dir) {
            Err(Errno::NOENT) => return self.tree(nodes),
            entries => entries.map_err(|why| self.failed(&why))?,
        };
        for entry in entries {
            let name = entry.map_err(|why| self.failed(&why))?.file_name().to_bytes().to_vec();
            room = self.rest(room, name.len() + NAME_BYTES)?;
            names.extend(is_name(&name).then_some(name));
        }
        names.sort_unstable();
        names.dedup();
        for name in names {
            room += name.len() + NAME_BYTES;
            self.path.push(OsStr::from_bytes(&name));
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let node =
                match fs::openat2(dir, &name[..], flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                    Ok(found) => self.node(found, &name, room.saturating_sub(nodes.memory()))?,
                    Err(Errno::NOENT | Errno::XDEV) => None,
                    Err(why) => return Err(self.failed(&why)),
                };
            if let Some(node) = node {
                let pushed = nodes.push(&node, room.saturating_sub(self.link_bytes));
                pushed.ok_or_else(|| self.failed(&TOO_LARGE))?;
                self.rest(room, nodes.memory())?;
            }
            self.path.pop();
        }
        self.tree(nodes)
    }

    /// The extended attributes of an open file or directory.
    fn attributes(&self, file: &File) -> Result<Vec<Value>, Error> {
        let is_repeated = self.round.as_ref().is_some_and(|it| it.changes.pass == Pass::Live);
        let found = match Attributes::of_volume(file) {
            // An attribute was just removed, so the next pass reads the others.
            Err(Errno::NODATA) if is_repeated => return Ok(Vec::new()),
            found => found.map_err(|why| self.failed(&why))?,
        };
        let mut all = Vec::new();
        for (name, value) in &found {
            let mut attribute =
                json!({"name": String::from_utf8_lossy(name), "value": to_base64(value)});
            if str::from_utf8(name).is_err() {
                attribute["name_raw"] = to_base64(name);
            }
            all.push(attribute);
        }
        Ok(all)
    }

    /// Opens the very file that was inspected. By now its name may belong to a device.
    fn reopen(&self, found: File) -> Result<File, Error> {
        File::open(path_of(&found)).map_err(|why| self.failed(&why))
    }

    /// Fails if `file` has changed while its writers should have been at rest.
    fn check_still(&self, file: &File) -> Result<(), Error> {
        let Some(round) = self.round.as_ref().filter(|it| it.changes.pass != Pass::Live) else {
            return Ok(());
        };
        match round.changes.is_torn(&file.metadata().map_err(|why| self.failed(&why))?) {
            true => Err(Error::Torn(format!("{:?}", self.path))),
            false => Ok(()),
        }
    }

    /// Adds the content and the attributes of a regular file to its `node`.
    fn file(&mut self, found: File, about: &Metadata, node: &mut Node) -> Result<(), Error> {
        let key = (about.dev(), about.ino());
        let mut seen = self.round.as_mut().and_then(|it| it.seen.remove(&key)).unwrap_or_default();
        if !seen.stamp.is_some_and(|it| it.matches(about)) {
            let own = self.reopen(found)?;
            let (file, size) =
                match self.substitute.filter(|it| self.path == Path::new(".").join(it.0)) {
                    Some((_, other)) => {
                        (other, other.metadata().map_err(|why| self.failed(&why))?.len())
                    }
                    None => (&own, about.len()),
                };
            let source = Source { file, path: &self.path, size, chunks_max: CHUNKS_MAX };
            seen.chunks = self.chunker.read(source, &seen.chunks)?;
            seen.attributes = self.attributes(&own)?;
            seen.stamp = self.round.as_ref().and_then(|it| it.changes.stamp(about));
            self.check_still(&own)?;
        }
        node.size = seen.chunks.iter().map(|it| u64::from(it.length)).sum();
        node.content = Some(seen.chunks.iter().map(|it| it.id).collect());
        node.extended_attributes.clone_from(&seen.attributes);
        self.bytes += node.size;
        if let Some(round) = &mut self.round {
            round.remember(key, seen);
        }
        Ok(())
    }
}
