//! The files on a USB stick or another medium. Their names and sizes suit FAT32.
//!
//! `swarm-bundle/SITE.index` is a site's signed index, `swarm-bundle/DIGEST.NUMBER.part` a part of a blob, and
//! `swarm-receipts/SITE.receipt` a receipt. The medium is not trusted, so no link on it is followed.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use swarm_federation::bundle::FILE_BYTES_MAX;
use swarm_images::Digest;

use crate::exit::Failure;

pub(super) const BUNDLE: &str = "swarm-bundle";
pub(super) const RECEIPTS: &str = "swarm-receipts";
/// The bytes of each part but the last. This is part of the format.
const PART: u64 = 64 << 20;

/// The folder `name` on the medium at `dir`. `dir` itself is never created: the medium may not be mounted.
pub(super) fn folder(dir: &Path, name: &str) -> Result<PathBuf, Failure> {
    let path = dir.join(name);
    if !dir.is_dir() {
        let message =
            format!("{} is not a directory: mount the medium there, or create it", dir.display());
        return Err(Failure::usage(message));
    }
    if path.is_symlink() {
        return Err(Failure::failed(format!("{} is a link: remove it", path.display())));
    }
    Ok(path)
}

/// The files in `folder` with this extension, in order. Skips hidden files, which macOS adds.
pub(super) fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>, Failure> {
    let listed = fs::read_dir(folder).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut paths: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other.map_err(|error| unreadable(folder, &error))?,
    };
    paths.retain(|it| {
        it.extension().is_some_and(|it| it == extension) && !stem(it).starts_with('.')
    });
    paths.sort();
    Ok(paths)
}

pub(super) fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// The files of a blob, with their sizes.
pub(super) fn parts(
    folder: &Path,
    digest: Digest,
    size: u64,
) -> impl Iterator<Item = (PathBuf, u64)> {
    (0..size.div_ceil(PART)).map(move |number| {
        (folder.join(format!("{}.{number}.part", digest.hex())), PART.min(size - number * PART))
    })
}

/// Opens a regular file.
pub(super) fn open(path: &Path) -> io::Result<File> {
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)
}

/// Reads an index or a receipt.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes));
    read.map(|_count| bytes).map_err(|error| unreadable(path, &error))
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot read {}: {error}", path.display()))
}

pub(super) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(match error.kind() {
        io::ErrorKind::StorageFull => {
            format!("the medium is full at {}", path.parent().unwrap_or(path).display())
        }
        _ => format!("cannot write {}: {error}", path.display()),
    })
}

/// New files in one folder. They replace the old ones only when all are complete, and are removed otherwise.
#[derive(Debug)]
pub(super) struct Batch {
    folder: PathBuf,
    paths: Vec<PathBuf>,
}

fn temporary(path: &Path) -> PathBuf {
    path.with_extension("new")
}

impl Batch {
    /// Creates the folder if necessary.
    pub(super) fn new(folder: &Path) -> Result<Self, Failure> {
        if !folder.is_dir() {
            fs::create_dir(folder).map_err(|error| unwritable(folder, &error))?;
        }
        Ok(Self { folder: folder.to_owned(), paths: Vec::new() })
    }

    /// Begins the file `path`. The caller has to sync it.
    pub(super) fn create(&mut self, path: &Path) -> io::Result<File> {
        self.paths.push(path.to_owned());
        swarm_file::remove_if_exists(&temporary(path))?;
        File::create_new(temporary(path))
    }

    pub(super) fn write(&mut self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let path = self.folder.join(name);
        let written = self
            .create(&path)
            .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()));
        written.map_err(|error| unwritable(&path, &error))
    }

    /// Gives the files their names, in the order of their creation.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        for path in &self.paths {
            fs::rename(temporary(path), path).map_err(|error| unwritable(path, &error))?;
        }
        self.paths.clear();
        sync(&self.folder)
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        for path in &self.paths {
            // The medium may be gone.
            fs::remove_file(temporary(path)).ok();
        }
    }
}

/// Makes the names in `folder`, and its own name, durable.
pub(super) fn sync(folder: &Path) -> Result<(), Failure> {
    for dir in [folder, &folder.join("..")] {
        File::open(dir).and_then(|it| it.sync_all()).map_err(|error| unwritable(folder, &error))?;
    }
    Ok(())
}

/// A size for messages.
pub(super) fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
