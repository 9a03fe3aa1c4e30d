//! Unpacks compressed archives into directories: layers of images, and files for volumes.
//!
//! Three threads share the work on a layer: one decompresses, one computes the digest, one writes files.

mod checksum;
mod directories;

mod inflate;
mod lower_layers;

#[cfg(test)]
mod tests;
mod tree;

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use swarm_file::DiskReserve;
use swarm_file::archive::Members;

use self::tree::{Form, Tree};
use crate::digest::Hasher;
use crate::memory::Memory;
use crate::{Digest, Error};

pub(crate) use checksum::{set_sum, sum};

pub use inflate::inflate;
pub(crate) use inflate::media_suffix;
pub(crate) use lower_layers::LowerLayers;

pub(crate) use tree::Contents;

/// Size of the chunks that the threads pass to each other.
const PART: usize = 256 << 10;
/// Maximum number of queued chunks.
const PARTS: usize = 8;

type Part = Arc<Vec<u8>>;

/// Unpacks a layer into the empty directory `into`, on top of the layers `below`. `layer` is the digest of the
/// layer's uncompressed content. At least `reserve` bytes of the disk stay free.
///
/// # Errors
/// After an error, the directory contains part of the layer and must be removed.
pub(crate) fn unpack(
    blob: impl Read + Send,
    layer: Digest,
    into: &Path,
    below: LowerLayers,
    reserve: impl Into<DiskReserve>,
) -> Result<Contents, Error> {
    let tree = Tree::new(Form::Layer(layer), into, below, reserve.into())?;
    let (written, found, read) = thread::scope(|scope| {
        let (to_tree, parts) = sync_channel(PARTS);
        let (to_hasher, hashed) = sync_channel(PARTS);
        let memory = Memory::current();
        let reader = scope.spawn(move || {
            let _memory = memory.enter();
            spread(blob, &to_tree, &to_hasher)
        });
        let hasher = scope.spawn(move || digest(&hashed));
        let mut members = Members::of_layer(Parts { parts, part: Part::default(), at: 0 });
        let written = tree.write(&mut members);
        let drained = match &written {
            Ok(_) => tree::drain(members.into_inner()).map(drop),
            Err(_) => {
                drop(members);
                Ok(())
            }
        };
        let found = hasher.join().expect("the digest thread does not panic");
        let read = reader.join().expect("the reader thread does not panic");
        (written, found, read.and(drained))
    });
    // A read error also truncates the last file, so report the read error rather than its consequence.
    match read {
        Err(why) if why.kind() != io::ErrorKind::BrokenPipe => {
            return Err(Error::Damaged { what: format!("layer {layer}"), why });
        }
        _ => {}
    }
    let contents = written?;
    if found != layer {
        return Err(Error::Mismatch { what: "layer", expected: layer, found });
    }
    Ok(contents)
}

/// Unpacks the files of `archive`, which may be compressed with gzip or zstd, into the empty directory `into`. At
/// least `reserve` bytes of the disk stay free.
///
/// # Errors
/// After an error, the directory contains some of the files and must be removed.
pub fn unpack_files(
    archive: impl Read + Send,
    into: &Path,
    reserve: impl Into<DiskReserve>,
) -> Result<(), Error> {
    let tree = Tree::new(Form::Files, into, LowerLayers::default(), reserve.into())?;
    write_files(archive, tree)
}

/// Like `unpack`, but the files also keep their access control lists and the attributes that only root can set.
///
/// # Errors
/// After an error, the directory contains some of the files and must be removed.
pub fn unpack_volume(
    archive: impl Read + Send,
    into: &Path,
    reserve: DiskReserve,
) -> Result<(), Error> {
    let tree = Tree::new(Form::Files, into, LowerLayers::default(), reserve)?;
    write_files(archive, tree.of_volume())
}

fn write_files(archive: impl Read + Send, tree: Tree) -> Result<(), Error> {
    let damaged = |why| Error::Damaged { what: "the archive".to_owned(), why };
    let mut members = Members::new(inflate(archive).map_err(damaged)?);
    let contents = tree.write(&mut members)?;
    if contents.members == 0 {
        return Err(damaged(io::Error::other("it is empty")));
    }
    // Read to the end, because the compression format's checksums come last. A complete tar archive has at least
    // one closing block left at this point. If no bytes are left, the archive is truncated.
    match tree::drain(members.into_inner()).map_err(damaged)? {
        0 => Err(damaged(io::Error::other("it is truncated"))),
        _rest => Ok(()),
    }
}

/// Decompresses `blob` and passes its content to the digest thread and the writer thread.
fn spread(
    blob: impl Read + Send,
    one: &SyncSender<Part>,
    two: &SyncSender<Part>,
) -> io::Result<()> {
    let mut input = inflate(blob)?;
    loop {
        let mut part = Vec::with_capacity(PART);
        if input.by_ref().take(PART as u64).read_to_end(&mut part)? == 0 {
            return Ok(());
        }
        let part = Arc::new(part);
        if one.send(part.clone()).is_err() || two.send(part).is_err() {
            // The writer thread has stopped, and will report the reason itself.
            return Err(io::ErrorKind::BrokenPipe.into());
        }
    }
}

fn digest(parts: &Receiver<Part>) -> Digest {
    let mut hasher = Hasher::new();
    for part in parts {
        hasher.update(&part);
    }
    hasher.finish()
}

/// The chunks that arrive from the decompressing thread.
struct Parts {
    parts: Receiver<Part>,
    part: Part,
    at: usize,
}

impl Read for Parts {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.at == self.part.len() {
            match self.parts.recv() {
                Ok(part) => (self.part, self.at) = (part, 0),
                Err(_end) => return Ok(0),
            }
        }
        let count = to.len().min(self.part.len() - self.at);
        to[..count].copy_from_slice(&self.part[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}
