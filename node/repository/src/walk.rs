//! Turns a directory into blobs.
//!
//! A tenant may change the directory meanwhile. Each entry is therefore looked up once, relative to its open
//! parent, and is then used only through its descriptor. Links are not followed, and mounts are left out.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::File;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use fastcdc::v2020::{FastCDC, Normalization};
use rustix::fs::{self, FileType, Mode, OFlags, ResolveFlags, SeekFrom};
use rustix::io::Errno;
use serde_json::json;
use swarm_images::files::{Attributes, DEPTH_MAX};

use crate::crypto::{Id, to_base64};
use crate::directory::{DIRECTORY, is_name};
use crate::error::Error;
use crate::pack::Kind;
use crate::store::Store;
use crate::tree::{Node, ROOT, TREE_MAX, TYPES, go_mode, quote, time_text};

/// The least size of a chunk, the mean distance from there to its end, and its largest size. Small chunks suit
/// databases. Without normalization, the cuts after a change return sooner to those of the last backup.
const CHUNKS: [u32; 3] = [64 << 10, 64 << 10, 512 << 10];
/// Beyond this offset, chunks are four times as large, which keeps the index of a huge file small.
const LARGE_FROM: u64 = 2 << 30;
const BUFFER: usize = 4 << 20;
/// The chunks for holes. `restic restore --sparse` makes holes only in files that have the smaller one.
const HOLES: [usize; 2] = [BUFFER, 512 << 10];
/// The bytes of an id in the JSON of a directory.
const ID_BYTES: usize = 67;

/// Stores a blob.
type Sink<'a> = &'a mut dyn FnMut(Kind, &[u8]) -> Result<Id, Error>;

/// The name of an entry in the top directory, and the file that is saved in its place.
pub(crate) type Substitute<'a> = Option<(&'a str, &'a File)>;

struct Walk<'a> {
    substitute: Substitute<'a>,
    store: &'a Store,
    sink: Sink<'a>,
    /// The present entry, for messages.
    path: PathBuf,
    buffer: Vec<u8>,
    /// The numbers of the files with several names, by device and inode.
    links: BTreeMap<(u64, u64), u64>,
    /// The memory that a restore needs for their paths.
    link_bytes: usize,
    holes: [Option<Id>; 2],
    bytes: u64,
}

/// Returns the top tree, and the size of the files.
pub(crate) fn run<'a>(
    store: &'a Store,
    dir: &Path,
    substitute: Substitute<'a>,
    sink: Sink<'a>,
) -> Result<(Id, u64), Error> {
    let root =
        fs::open(dir, DIRECTORY, Mode::empty()).map_err(|why| Error::of_file("open", dir, &why))?;
    let (path, buffer, links) = (PathBuf::from("."), vec![0; BUFFER], BTreeMap::new());
    let mut walk = Walk {
        substitute,
        store,
        sink,
        path,
        buffer,
        links,
        link_bytes: 0,
        holes: [None; 2],
        bytes: 0,
    };
    let node = walk.node(root, ROOT.as_bytes(), TREE_MAX - 4096)?.unwrap_or_default();
    Ok((walk.tree(&node)?, walk.bytes))
}

impl Walk<'_> {
    fn failed(&self, why: &dyn Display) -> Error {
        Error::of_file("save", &self.path, why)
    }

    /// What remains of the `room` for unfinished directories after `used` bytes.
    fn rest(&self, room: usize, used: usize) -> Result<usize, Error> {
        self.store.control.check()?;
        let rest = room.checked_sub(used + self.link_bytes).map(|_| room - used);
        rest.ok_or_else(|| {
            self.failed(
                &"one directory has too many or too large files, or there are too many hard links",
            )
        })
    }

    fn tree(&mut self, nodes: &[u8]) -> Result<Id, Error> {
        (self.sink)(Kind::Tree, &[b"{\"nodes\":[", nodes, b"]}\n"].concat())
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
        } else if matches!(kind, FileType::RegularFile | FileType::Directory) {
            // By now the name may belong to a device, which must not be opened.
            let file = File::open(format!("/proc/self/fd/{}", found.as_raw_fd()))
                .map_err(|why| self.failed(&why))?;
            drop(found);
            let attributes =
                fs::fstat(&file).and_then(|it| Attributes::of_volume(&it).with_xattrs(&file));
            for (name, value) in attributes.map_err(|why| self.failed(&why))?.xattrs() {
                let mut attribute =
                    json!({"name": String::from_utf8_lossy(name), "value": to_base64(value)});
                if str::from_utf8(name).is_err() {
                    attribute["name_raw"] = to_base64(name);
                }
                node.extended_attributes.push(attribute);
            }
            if kind == FileType::Directory {
                node.subtree = Some(self.directory(&file, room)?);
            } else {
                let (file, size) =
                    match self.substitute.filter(|it| self.path == Path::new(".").join(it.0)) {
                        Some((_, other)) => {
                            (other, other.metadata().map_err(|why| self.failed(&why))?.len())
                        }
                        None => (&file, about.len()),
                    };
                node.size = self.content(file, size, room, node.content.insert(Vec::new()))?;
                self.bytes += node.size;
            }
        }
        Ok(Some(serde_json::to_vec(&node).expect("a node has a JSON form")))
    }

    fn directory(&mut self, dir: &File, mut room: usize) -> Result<Id, Error> {
        if self.path.iter().count() > DEPTH_MAX + 1 {
            return Err(
                self.failed(&format!("directories are nested more than {DEPTH_MAX} levels deep"))
            );
        }
        let (mut names, mut nodes) = (Vec::new(), Vec::new());
        let entries = match fs::Dir::read_from(dir) {
            Err(Errno::NOENT) => return self.tree(&[]),
            entries => entries.map_err(|why| self.failed(&why))?,
        };
        for entry in entries {
            let name = entry.map_err(|why| self.failed(&why))?.file_name().to_bytes().to_vec();
            room = self.rest(room, name.len() + 32)?;
            names.extend(is_name(&name).then_some(name));
        }
        names.sort_unstable();
        names.dedup();
        for name in names {
            self.path.push(OsStr::from_bytes(&name));
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let node =
                match fs::openat2(dir, &name[..], flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                    Ok(found) => self.node(found, &name, room)?,
                    Err(Errno::NOENT | Errno::XDEV) => None,
                    Err(why) => return Err(self.failed(&why)),
                };
            if let Some(node) = node {
                room = self.rest(room, node.len() + 1)?;
                nodes.extend((!nodes.is_empty()).then_some(b','));
                nodes.extend(node);
            }
            self.path.pop();
        }
        self.tree(&nodes)
    }

    /// Stores up to `size` bytes of a file, and returns their number.
    fn content(
        &mut self,
        file: &File,
        mut size: u64,
        room: usize,
        ids: &mut Vec<Id>,
    ) -> Result<u64, Error> {
        let mut at = 0;
        while at < size {
            self.rest(room, ids.len() * ID_BYTES)?;
            if let Some((id, length)) = self.hole(file, at, size)? {
                ids.push(id);
                at += length as u64;
                continue;
            }
            let (wanted, mut filled) =
                (usize::try_from(size - at).unwrap_or(BUFFER).min(BUFFER), 0);
            while filled < wanted && at + (filled as u64) < size {
                match file.read_at(&mut self.buffer[filled..wanted], at + filled as u64) {
                    Ok(0) => size = at + filled as u64,
                    read => filled += read.map_err(|why| self.failed(&why))?,
                }
            }
            let [least, usual, most] = CHUNKS.map(|it| if at < LARGE_FROM { it } else { it * 4 });
            let (data, seed) = (&self.buffer[..filled], self.store.key.seed());
            let is_last = at + filled as u64 == size;
            for chunk in
                FastCDC::with_level_and_seed(data, least, usual, most, Normalization::Level0, seed)
            {
                // A chunk that the buffer has cut short is read again.
                if is_last || chunk.offset + chunk.length < filled {
                    ids.push((self.sink)(Kind::Data, &data[chunk.offset..][..chunk.length])?);
                    at += chunk.length as u64;
                }
            }
        }
        Ok(size)
    }

    /// The chunk for the hole at `at`, and its length. Holes are not read.
    fn hole(&mut self, file: &File, at: u64, size: u64) -> Result<Option<(Id, usize)>, Error> {
        let length = match fs::seek(file, SeekFrom::Data(at)) {
            Ok(data) => data.clamp(at, size) - at,
            Err(Errno::NXIO) => size - at,
            Err(_unknown) => 0,
        };
        let Some(which) = HOLES.iter().position(|it| length >= 2 * *it as u64) else {
            return Ok(None);
        };
        if self.holes[which].is_none() {
            self.buffer.fill(0);
            self.holes[which] = Some((self.sink)(Kind::Data, &self.buffer[..HOLES[which]])?);
        }
        Ok(self.holes[which].zip(Some(HOLES[which])))
    }
}
