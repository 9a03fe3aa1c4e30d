//! The partial file of a blob: `partial/HEX`. The file stays after an interrupted download, so that the next
//! download can resume it.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::in_flight::Step;
use crate::digest::Hasher;
use crate::store::Blobs;
use crate::{Digest, Error};

/// The result of writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The blob is complete and has its final name.
    Whole,
    /// The blob is incomplete. Contains the number of bytes stored so far.
    Partial(u64),
    /// The content did not match the expected digest, and was removed. Contains the actual digest.
    Other(Digest),
}

/// Writes the parts of a blob of `size` bytes as they arrive, until the channel closes. Before writing, sends to
/// `begin` the number of bytes that earlier attempts have already stored. Blocks on the disk and on the channel.
pub(super) fn write(
    blobs: &Blobs,
    (digest, size): (Digest, u64),
    begin: oneshot::Sender<u64>,
    mut parts: mpsc::Receiver<Bytes>,
    step: &watch::Sender<Step>,
) -> Result<End, Error> {
    let path = blobs.partial(digest);
    let mut options = OpenOptions::new();
    let file = options.read(true).append(true).create(true).mode(0o600).open(&path);
    let mut file = file.map_err(Error::io("open", &path))?;
    let failed = |error| Error::io("write", &path)(error);
    let (mut hasher, mut written) = digest_of(&mut file, size).map_err(failed)?;
    let mut room = blobs.reserve();
    step.send_replace(Step::Growing(written));
    // The caller may be gone.
    let _told = begin.send(written);
    while let Some(part) = parts.blocking_recv() {
        file.write_all(&part).map_err(failed)?;
        room.take(&file, part.len() as u64).map_err(|error| failed(error.into()))?;
        hasher.update(&part);
        written += part.len() as u64;
        step.send_replace(Step::Growing(written));
    }
    if written < size {
        return Ok(End::Partial(written));
    }
    let found = hasher.finish();
    if found != digest {
        std::fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        return Ok(End::Other(found));
    }
    file.sync_data().map_err(Error::io("sync", &path))?;
    std::fs::rename(&path, blobs.path(digest)).map_err(Error::io("rename", &path))?;
    step.send_replace(Step::Whole);
    Ok(End::Whole)
}

/// Hashes the content of the partial file, and returns the hasher and the number of bytes. A file that is longer
/// than the blob is emptied first.
fn digest_of(file: &mut File, size: u64) -> io::Result<(Hasher, u64)> {
    let mut hasher = Hasher::new();
    if file.metadata()?.len() > size {
        file.set_len(0)?;
    }
    let (mut part, mut read) = (vec![0; 256 << 10], 0);
    loop {
        match file.read(&mut part)? {
            0 => return Ok((hasher, read)),
            count => {
                hasher.update(&part[..count]);
                read += count as u64;
            }
        }
    }
}
