//! The file with a copy's bytes.

use std::fs::File;
use std::io::Write as _;
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use rustix::fs::{Advice, FallocateFlags, SeekFrom};
use rustix::io::Errno;

use super::directory::{create_directory, image_path, set_aside_path, sync_directory};
use crate::error::Error;
use crate::protocol::{BLOCK_BYTES, Digest, REGION_BYTES};

#[expect(clippy::cast_possible_truncation, reason = "a small constant")]
const BLOCK: usize = BLOCK_BYTES as usize;
/// Stands for a block of zeros, so that free space needs no hashing.
const ZEROS: Digest = [0; 32];
/// The most blocks that audits keep, 16 MiB. A disk with more damage fails instead, and keeps what it has.
const SET_ASIDE_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Image {
    file: File,
    directory: PathBuf,
    path: PathBuf,
}

impl Image {
    /// Opens and locks the image.
    pub(crate) fn open(directory: &Path, may_create: bool) -> Result<Self, Error> {
        let (path, mut options) = (image_path(directory), File::options());
        options.read(true).write(true).create(may_create).truncate(false).mode(0o600);
        let file = options.open(&path).map_err(Error::io("open", &path))?;
        file.try_lock().map_err(Error::io("lock", &path))?;
        let image = Self { file, directory: directory.to_owned(), path };

        // After a failed sync, the cache shows bytes that the disk lacks, and no later sync writes them.
        image.sync()?;
        rustix::fs::fadvise(&image.file, 0, None, Advice::DontNeed)
            .map_err(Error::io("drop the cache of", &image.path))?;
        Ok(image)
    }

    pub(crate) fn unlock(&self) {
        // The lock ends with the descriptor at the latest.
        let _is_free = self.file.unlock();
    }

    pub(crate) fn length(&self) -> Result<u64, Error> {
        Ok(self.file.metadata().map_err(Error::io("examine", &self.path))?.len())
    }

    /// Allocates all blocks, so that no write meets a full disk.
    pub(crate) fn reserve(&self, size: u64) -> Result<(), Error> {
        let about = self.file.metadata().map_err(Error::io("examine", &self.path))?;
        // XFS wants free space also for blocks that are allocated already.
        let length = about.len();
        let start = if about.blocks() * 512 < length { 0 } else { length };
        let Some(missing) = size.checked_sub(start).filter(|it| *it > 0) else { return Ok(()) };
        if let Err(error) =
            rustix::fs::fallocate(&self.file, FallocateFlags::empty(), start, missing)
        {
            // ext4 keeps what it has allocated so far, which is all of the free space.
            let _given_back = self.file.set_len(length);
            return Err(Error::io("reserve room for", &self.path)(error));
        }
        if size > length { self.sync() } else { Ok(()) }
    }

    pub(crate) fn read(&self, offset: u64, into: &mut [u8]) -> Result<(), Error> {
        self.file.read_exact_at(into, offset).map_err(Error::io("read", &self.path))
    }

    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.file.write_all_at(data, offset).map_err(Error::io("write", &self.path))?;
        // This starts the disk on a region that a large write has completed. The next sync reports any error.
        let (region, end) = (offset / REGION_BYTES, offset + data.len() as u64);
        if data.len() >= BLOCK && end / REGION_BYTES > region {
            let (start, length) = (region * REGION_BYTES, NonZeroU64::new(REGION_BYTES));
            let _is_heeded = rustix::fs::fadvise(&self.file, start, length, Advice::DontNeed);
        }
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(Error::io("sync", &self.path))
    }

    /// The block at `offset`. The last one may be short.
    pub(crate) fn read_block(&self, offset: u64) -> Result<Bytes, Error> {
        let rest = usize::try_from(self.length()?.saturating_sub(offset)).unwrap_or(BLOCK);
        let mut block = vec![0; rest.min(BLOCK)];
        self.read(offset, &mut block)?;
        Ok(block.into())
    }

    pub(crate) fn digests(&self, region: u64) -> Result<Vec<Digest>, Error> {
        let start = region * REGION_BYTES;
        let first_data = match rustix::fs::seek(&self.file, SeekFrom::Data(start)) {
            Err(Errno::NXIO) => u64::MAX,
            found => found.map_err(Error::io("search", &self.path))?,
        };
        let of_block = |offset| {
            if offset + BLOCK_BYTES <= first_data {
                return Ok(ZEROS);
            }
            let block = self.read_block(offset)?;
            if block.chunks(64).all(|it| *it == [0; 64][..it.len()]) {
                return Ok(ZEROS);
            }
            Ok(digest(&SHA256, &block).as_ref().try_into().expect("SHA-256 has 32 bytes"))
        };
        (start..start + REGION_BYTES).step_by(BLOCK).map(of_block).collect()
    }

    pub(crate) fn set_aside(&self, offset: u64) -> Result<(), Error> {
        let (block, directory) = (self.read_block(offset)?, set_aside_path(&self.directory));
        create_directory(&directory)?;
        let count = self.blocks_set_aside()?;
        let path = directory.join(format!("{offset}-{count}"));
        let keep = || {
            let mut file = File::create(&path)?;
            file.write_all(&block).and_then(|()| file.sync_all())
        };
        keep().map_err(Error::io("write", &path))?;
        directory.ancestors().take(2).try_for_each(sync_directory)
    }

    /// Fails if there is no room for another block.
    pub(crate) fn blocks_set_aside(&self) -> Result<usize, Error> {
        let directory = set_aside_path(&self.directory);
        match directory.read_dir().map_or(0, Iterator::count) {
            count @ ..SET_ASIDE_MAX => Ok(count),
            _ => Err(Error::Refused(format!(
                "the copies differ in too many blocks: check both disks, and move {} away to let the primary's \
                 content win",
                directory.display()
            ))),
        }
    }
}
