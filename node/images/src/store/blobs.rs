//! Blobs: manifests, configurations and compressed layers, each in a file that is named after its digest.
//!
//! A file gets its final name only once the file is complete and durable, and the content matches the digest.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_file::DiskReserve;

use crate::digest::Hasher;
use crate::manifest::{DOCUMENT_MAX, check_weight};
use crate::{Digest, Error};

/// The prefix of partial files that cannot be resumed after a restart.
const TEMPORARY: &str = "tmp-";

/// A flipped bit is corrected only in documents (manifests and configurations) up to this size, because the
/// correction computes one digest per bit.
const CORRECTED_MAX: usize = 8 << 10;

/// The folders of blobs.
#[derive(Debug)]
pub(crate) struct Blobs {
    whole: PathBuf,
    partial: PathBuf,
    next: AtomicU64,
    /// Number of bytes that must stay free on the disk when blobs are stored.
    reserve: DiskReserve,
}

/// Creates a folder that only its owner may enter.
pub(super) fn make_folder(path: &Path) -> Result<(), Error> {
    use std::os::unix::fs::DirBuilderExt as _;
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(Error::io("make", path))
}

/// The names in a folder, as text.
pub(super) fn names_in(dir: &Path) -> Result<Vec<String>, Error> {
    let failed = |error| Error::io("list", dir)(error);
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
    }
    Ok(names)
}

impl Blobs {
    /// Opens the directories below `dir`. If the directories are writable, also removes partial files that cannot
    /// be resumed.
    pub(crate) fn open(
        dir: &Path,
        reserve: DiskReserve,
        is_read_only: bool,
    ) -> Result<Self, Error> {
        let (whole, partial) = (dir.join("blobs/sha256"), dir.join("partial"));
        if is_read_only {
            return Ok(Self { whole, partial, next: AtomicU64::new(0), reserve });
        }
        make_folder(&whole)?;
        make_folder(&partial)?;
        for name in names_in(&partial)?.into_iter().filter(|name| name.starts_with(TEMPORARY)) {
            let path = partial.join(name);
            fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        }
        Ok(Self { whole, partial, next: AtomicU64::new(0), reserve })
    }

    /// The path of a complete blob.
    pub(crate) fn path(&self, digest: Digest) -> PathBuf {
        self.whole.join(digest.hex())
    }

    /// The path of a blob while it arrives.
    pub(crate) fn partial(&self, digest: Digest) -> PathBuf {
        self.partial.join(digest.hex())
    }

    /// Number of bytes that must stay free on the disk.
    pub(crate) fn reserve(&self) -> DiskReserve {
        self.reserve.clone()
    }

    /// The size of a blob; `None` if it is not stored here.
    pub(crate) fn size(&self, digest: Digest) -> Option<u64> {
        fs::metadata(self.path(digest)).ok().map(|data| data.len())
    }

    /// Number of bytes of a blob that are stored here. The bytes of an incomplete download count too.
    pub(crate) fn arrived(&self, digest: Digest) -> u64 {
        let partial = || fs::metadata(self.partial(digest)).map_or(0, |data| data.len());
        self.size(digest).unwrap_or_else(partial)
    }

    /// Opens a blob for reading.
    pub(crate) fn reader(&self, what: &'static str, digest: Digest) -> Result<File, Error> {
        let path = self.path(digest);
        File::open(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::Incomplete { what, digest },
            _other => Error::io("open", &path)(error),
        })
    }

    /// Reads a manifest or a configuration, and verifies it again.
    pub(crate) fn document(&self, what: &'static str, digest: Digest) -> Result<Vec<u8>, Error> {
        let file = self.reader(what, digest)?;
        let mut bytes = Vec::new();
        let read = file.take(DOCUMENT_MAX + 1).read_to_end(&mut bytes);
        read.map_err(Error::io("read", &self.path(digest)))?;
        if bytes.len() as u64 > DOCUMENT_MAX {
            let why = format!("it is larger than {} MiB", DOCUMENT_MAX >> 20);
            return Err(Error::BadDocument { what, digest, why });
        }
        if Digest::of(&bytes) == digest {
            check_weight(&bytes).map_err(|why| Error::BadDocument { what, digest, why })?;
            return Ok(bytes);
        }
        let path = self.path(digest);
        let Some(corrected) = correct(bytes, digest) else {
            // Remove the damaged file, so that the next pull or load stores the document again.
            let removed = fs::remove_file(&path).is_ok();
            tracing::error!(path = %path.display(), removed, "a part of an image is damaged");
            return Err(Error::Incomplete { what, digest });
        };
        // Writing the correction back needs no additional disk space. On a read-only disk, the correction is
        // repeated on every read.
        let file = OpenOptions::new().write(true).open(&path);
        let kept = file.and_then(|file| file.write_all_at(&corrected, 0)).is_ok();
        tracing::warn!(path = %path.display(), kept, "a flipped bit was corrected");
        Ok(corrected)
    }

    /// Removes a complete blob if its content does not match its digest. Returns whether the blob was removed.
    pub(crate) fn discard_damaged(&self, digest: Digest) -> bool {
        let path = self.path(digest);
        let mut hasher = Hasher::new();
        let read = File::open(&path).and_then(|mut file| {
            let mut part = vec![0; 256 << 10];
            loop {
                match file.read(&mut part)? {
                    0 => return Ok(()),
                    count => hasher.update(&part[..count]),
                }
            }
        });
        let is_whole = match read {
            Ok(()) => hasher.finish() == digest,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_whole {
            return false;
        }
        let removed = fs::remove_file(&path).is_ok();
        tracing::error!(path = %path.display(), removed, "a layer of an image is damaged");
        removed
    }

    /// Stores a document.
    pub(crate) fn put(&self, bytes: &[u8]) -> Result<Digest, Error> {
        let mut writer = self.writer()?;
        writer.write_all(bytes).map_err(Error::io("write", &writer.path))?;
        writer.finish("document", None).map(|(digest, _size)| digest)
    }

    /// Starts a blob whose digest is not known, or not verified yet.
    pub(crate) fn writer(&self) -> Result<BlobWriter<'_>, Error> {
        let path = self.temporary();
        let file =
            OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
        let file = file.map_err(Error::io("create", &path))?;
        let (hasher, room) = (Hasher::new(), self.reserve());
        Ok(BlobWriter { blobs: self, path, file, hasher, room })
    }

    /// All blobs.
    pub(crate) fn all(&self) -> Result<Vec<Digest>, Error> {
        Ok(names_in(&self.whole)?.iter().filter_map(|name| Digest::from_hex(name)).collect())
    }

    /// All blobs with their files, including blobs that are still being downloaded.
    pub(crate) fn files(&self) -> Result<Vec<(Digest, PathBuf)>, Error> {
        let mut files = Vec::new();
        for dir in [&self.whole, &self.partial] {
            let named = names_in(dir)?.into_iter();
            files.extend(named.filter_map(|name| Some((Digest::from_hex(&name)?, dir.join(name)))));
        }
        Ok(files)
    }

    /// Renames a blob's file in preparation for its deletion. Returns the file's temporary path and size.
    pub(crate) fn discard(&self, path: &Path) -> Result<(PathBuf, u64), Error> {
        let size = fs::metadata(path).map_or(0, |data| data.len());
        let gone = self.temporary();
        fs::rename(path, &gone).map_err(Error::io("remove", path))?;
        Ok((gone, size))
    }

    fn temporary(&self) -> PathBuf {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.partial.join(format!("{TEMPORARY}{number}"))
    }

    /// Syncs the folder of complete blobs, so that their file names are durable.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let synced = File::open(&self.whole).and_then(|dir| dir.sync_all());
        synced.map_err(Error::io("sync", &self.whole))
    }
}

/// Repairs a document whose only damage is a single flipped bit.
fn correct(mut bytes: Vec<u8>, digest: Digest) -> Option<Vec<u8>> {
    if bytes.len() > CORRECTED_MAX {
        return None;
    }
    for bit in 0..bytes.len() * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if Digest::of(&bytes) == digest {
            return Some(bytes);
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

/// A blob that is being written. It is deleted unless it is finished.
#[derive(Debug)]
pub(crate) struct BlobWriter<'a> {
    blobs: &'a Blobs,
    pub(crate) path: PathBuf,
    file: File,
    hasher: Hasher,
    room: DiskReserve,
}

impl Write for BlobWriter<'_> {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        let count = self.file.write(part)?;
        self.hasher.update(&part[..count]);
        self.room.take(&self.file, count as u64)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

// A writer that is never finished serves as a temporary file.
impl io::Read for BlobWriter<'_> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        self.file.read(part)
    }
}

impl io::Seek for BlobWriter<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl BlobWriter<'_> {
    /// Gives the file its final name if the content has the expected digest. Returns the digest and the size.
    pub(crate) fn finish(
        mut self,
        what: &'static str,
        expected: Option<Digest>,
    ) -> Result<(Digest, u64), Error> {
        let found = std::mem::take(&mut self.hasher).finish();
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            return Err(Error::Mismatch { what, expected, found });
        }
        let size = self.room.written();
        if self.blobs.size(found) != Some(size) {
            self.file.sync_data().map_err(Error::io("sync", &self.path))?;
            let path = self.blobs.path(found);
            fs::rename(&self.path, &path).map_err(Error::io("rename", &self.path))?;
        }
        Ok((found, size))
    }
}

impl Drop for BlobWriter<'_> {
    fn drop(&mut self) {
        // The temporary file still exists if the blob was not finished, or was already stored.
        drop(fs::remove_file(&self.path));
    }
}
