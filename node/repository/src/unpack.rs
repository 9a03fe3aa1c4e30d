//! Writes the files of a backup into an empty directory, which nothing else uses meanwhile.
//!
//! The repository is not trusted. Each entry is created exclusively in its open parent, so no name can replace an
//! earlier one or lead through a link.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{self, FileType, Mode};
use rustix::process::{getegid, geteuid};
use serde_json::Value;
use swarm_file::DiskReserve;
use swarm_file::tree::{Attributes, create, is_name, link};

use crate::crypto::{Id, from_base64};
use crate::directory::DIRECTORY;
use crate::error::Error;
use crate::tree::{Node, TREE_MAX, TYPES, linux_mode, parse_time, unquote};

/// A block of zeros becomes a hole.
const BLOCK: usize = 4096;

pub(crate) struct Unpacker {
    reserve: DiskReserve,
    root: File,
    /// The present entry and its parents. An entry without a file is already complete.
    open: Vec<(Node, Option<File>)>,
    /// The length of the present file.
    length: u64,
    /// The present entry, relative to the root.
    path: PathBuf,
    /// The first names of the files that have several, by device and inode.
    links: BTreeMap<(u64, u64), PathBuf>,
    /// The memory that `links` takes.
    link_bytes: usize,
    /// The lengths of the large chunks that are all zeros.
    holes: BTreeMap<Id, u64>,
    is_privileged: bool,
}

impl Unpacker {
    pub(crate) fn new(into: &Path, reserve: DiskReserve) -> Result<Self, Error> {
        let root = fs::open(into, DIRECTORY, Mode::empty())
            .map_err(|why| Error::of_file("open", into, &why))?;
        Ok(Self {
            reserve,
            root: root.into(),
            open: Vec::new(),
            length: 0,
            path: PathBuf::from("."),
            links: BTreeMap::new(),
            link_bytes: 0,
            holes: BTreeMap::new(),
            is_privileged: true,
        })
    }

    pub(crate) fn unprivileged(self) -> Self {
        Self { is_privileged: false, ..self }
    }

    fn failed(&self, why: &dyn Display) -> Error {
        Error::of_file("restore", &self.path, why)
    }

    /// Begins an entry of the present directory.
    pub(crate) fn open(&mut self, mut node: Node) -> Result<(), Error> {
        if !self.is_privileged && node.kind != "dir" {
            drop_privileges(&mut node);
        }
        let name = unquote(&node.name).filter(|it| is_name(it));
        let name =
            name.ok_or_else(|| Error::Damaged(format!("{:?} is not a file name", node.name)))?;
        self.path.push(OsStr::from_bytes(&name));
        let made = self.create(OsStr::from_bytes(&name), &node).map_err(|why| self.failed(&why))?;
        self.open.push((node, made));
        self.length = 0;
        Ok(())
    }

    /// Whether the chunk is known to be all zeros.
    pub(crate) fn is_hole(&self, id: Id) -> bool {
        self.holes.contains_key(&id)
    }

    /// Appends a chunk to the present file, and calls `read` if that needs its content.
    pub(crate) fn append<'a>(
        &mut self,
        id: Id,
        read: impl FnOnce() -> Result<Cow<'a, [u8]>, Error>,
    ) -> Result<(), Error> {
        let Some((_node, Some(file))) = self.open.last() else { return Ok(()) };
        if let Some(length) = self.holes.get(&id) {
            self.length += length;
            return Ok(());
        }
        let (chunk, before) = (read()?, self.reserve.written());
        write(file, self.length, &chunk, &mut self.reserve).map_err(|why| self.failed(&why))?;
        if self.reserve.written() == before && chunk.len() > BLOCK {
            self.holes.insert(id, chunk.len() as u64);
        }
        self.length += chunk.len() as u64;
        Ok(())
    }

    /// Completes the present entry, and returns to its directory.
    pub(crate) fn close(&mut self) -> Result<(), Error> {
        if let Some((node, Some(file))) = self.open.pop() {
            if node.kind == "file" {
                file.set_len(self.length).map_err(|why| self.failed(&why))?;
            }
            attributes(&node).and_then(|it| Ok(it.set(&file)?)).map_err(|why| self.failed(&why))?;
        }
        self.path.pop();
        Ok(())
    }

    /// Gives the root the attributes of `node`, if it has any.
    pub(crate) fn finish(self, node: &Node) -> Result<(), Error> {
        if node.kind.is_empty() {
            return Ok(());
        }
        attributes(node).and_then(|it| Ok(it.set(&self.root)?)).map_err(|why| self.failed(&why))
    }

    /// Creates an entry. Returns it if it still needs its content and attributes.
    fn create(&mut self, name: &OsStr, node: &Node) -> io::Result<Option<File>> {
        let Some(&(kind, ..)) = TYPES.iter().find(|it| it.1 == node.kind) else { return Ok(None) };
        let parent = self.open.last().and_then(|(_node, dir)| dir.as_ref());
        let dir = parent.unwrap_or(&self.root);
        self.reserve.take_file(dir)?;
        if node.links > 1 && kind != FileType::Directory {
            if let Some(first) = self.links.get(&(node.device_id, node.inode)) {
                link(&self.root, first, dir, name)?;
                return Ok(None);
            }
            self.link_bytes += self.path.as_os_str().len() + 64;
            if self.link_bytes > 2 * TREE_MAX {
                return Err(io::Error::other("the backup has too many hard links: use restic"));
            }
            self.links.insert((node.device_id, node.inode), self.path.clone());
        }
        let target =
            from_base64(&node.linktarget_raw).unwrap_or_else(|| node.linktarget.clone().into());
        let made = create(dir, name, kind.as_raw_mode(), &target, node.device)?;
        if made.is_none() {
            attributes(node)?.set_unopened(dir, name, kind)?;
        }
        Ok(made)
    }
}

/// Writes the blocks of `chunk` that are not all zeros.
fn write(file: &File, at: u64, chunk: &[u8], reserve: &mut DiskReserve) -> io::Result<()> {
    let skew = usize::try_from(at % BLOCK as u64).unwrap_or(0);
    let (mut start, mut end) = (0, 0);
    while start < chunk.len() {
        let next = chunk.len().min(end + BLOCK - (end + skew) % BLOCK);
        // The empty block at the end counts as zeros, too.
        if chunk[end..next] == [0; BLOCK][..next - end] {
            if start < end {
                file.write_all_at(&chunk[start..end], at + start as u64)?;
                reserve.take(file, (end - start) as u64)?;
            }
            start = next;
        }
        end = next;
    }
    Ok(())
}

/// An entry without a kind is left out.
fn drop_privileges(node: &mut Node) {
    node.mode &= 0o777;
    node.extended_attributes
        .retain(|it| it["name_raw"].is_null() && it["name"] != "security.capability");
    if node.kind.ends_with("dev") {
        node.kind.clear();
    }
}

fn attributes(node: &Node) -> io::Result<Attributes> {
    let xattr = |it: &Value| {
        let name = from_base64(&it["name_raw"])
            .unwrap_or_else(|| it["name"].as_str().unwrap_or_default().into());
        (name, from_base64(&it["value"]).unwrap_or_default())
    };
    // Only root can give files away.
    let own = (geteuid().as_raw(), getegid().as_raw());
    let owner = if own.0 == 0 || own.0 == node.uid { (node.uid, node.gid) } else { own };
    let xattrs = node.extended_attributes.iter().map(xattr).collect();
    let all =
        Attributes::new(linux_mode(node.mode), (owner.0.into(), owner.1.into()), xattrs, true);
    let (nanos, whole) =
        (parse_time(&node.mtime).unwrap_or(0), |it: i128| it.try_into().unwrap_or(0));
    Ok(all
        .map_err(io::Error::other)?
        .at(whole(nanos.div_euclid(1_000_000_000)), whole(nanos % 1_000_000_000)))
}
