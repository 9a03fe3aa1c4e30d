//! Checks the signature of a program before anything runs it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use swarm_images::Digest;
use swarm_signature::program::{Statement, TRAILER_MAX, Trailer};
use swarm_signature::{Error, PublicKey};

use super::programs;
use crate::exit::Failure;

/// The file of a program, split into the program and its signature.
#[derive(Debug)]
pub(crate) struct Parts {
    /// The length of the program.
    pub(crate) size: u64,
    /// Its `sha256:HEX`.
    pub(crate) digest: String,
    trailer: Option<Trailer>,
}

impl Parts {
    /// Reads a file.
    ///
    /// # Errors
    /// When it is not a regular file, or cannot be read.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let read = || -> io::Result<Self> {
            if !fs::metadata(path)?.is_file() {
                return Err(io::Error::other("it is not a regular file"));
            }
            let file = File::open(path)?;
            let all = file.metadata()?.len();
            let mut tail = vec![0; usize::try_from(all).unwrap_or(usize::MAX).min(TRAILER_MAX)];
            let start = all - tail.len() as u64;
            file.read_exact_at(&mut tail, start)?;
            let (trailer, length) = Trailer::find(&tail).unzip();
            let size = all - length.unwrap_or(0) as u64;
            Ok(Self { size, digest: Digest::of_reader(file.take(size))?.to_string(), trailer })
        };
        read().map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))
    }

    fn verify(&self, keys: &[PublicKey]) -> Result<(Statement, PublicKey), Failure> {
        let why = match self.trailer.as_ref().map(|it| it.verify(keys, &self.digest)) {
            Some(Ok(signed)) => return Ok(signed),
            Some(Err(Error::OtherDigest(_))) => {
                "the program was altered after it was signed".to_owned()
            }
            Some(Err(error)) => error.to_string(),
            None => {
                "the program is not signed (see `swarm trust sign`), or is incomplete".to_owned()
            }
        };
        let keys = keys.iter().map(PublicKey::fingerprint).collect::<Vec<_>>().join(" or ");
        Err(Failure::failed(format!(
            "the node requires a signature of the key {keys}, and {why}; nothing was changed"
        )))
    }
}

/// Copies a signed program to `copy`, where only the node's owner can change it. Returns what was signed, and by
/// which key.
///
/// # Errors
/// Unless one of `keys` has signed the copy. The caller removes the copy.
pub(super) fn stage(
    keys: &[PublicKey],
    binary: &Path,
    copy: &Path,
) -> Result<(Statement, PublicKey), Failure> {
    // The first check keeps foreign files out of the directory. The second counts: the source may have changed.
    Parts::read(binary)?.verify(keys)?;
    programs::copy(binary, copy)
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", copy.display())))?;
    Parts::read(copy)?.verify(keys)
}
