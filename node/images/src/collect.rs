//! Removes images that are not needed, and frees space before the disk is full.
//!
//! An image is needed if it has a tag, or if a service may start it or roll back to it ([`Images::pin`]). An image
//! is also needed while a task runs on it ([`Tasks`](crate::Tasks)), and while a starting container or a pull
//! holds a lease on it. Needed images stay even if disk space is low. When space is low, unneeded images are
//! removed earlier than usual, and so are blobs that can be downloaded again from a registry. The cached steps of
//! builds stay for a week, or until space is low.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{StatVfs, statvfs};
use serde::{Deserialize, Serialize};
use swarm_file::FILES_SHARE;

use crate::build::CACHE_AGE;
use crate::contents::stacked;
use crate::error::Lack;
use crate::manifest::Descriptor;
use crate::{Digest, Error, Images, InUse};

/// How long data stays after it was stored or last needed, while there is enough space.
const AGE_MIN: Duration = Duration::from_secs(3600);

/// Typical ratio between unpacked and compressed layers.
const INFLATED: u64 = 3;

/// The result of a removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Freed {
    /// Number of blobs and layers.
    pub count: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

/// The part of the unneeded data that may be removed.
#[derive(Debug, Clone, Copy)]
enum Reach<'a> {
    /// Data that was stored and last needed before this time.
    Older(SystemTime),
    /// These blobs and layers.
    Only(&'a BTreeSet<Digest>),
    /// All of it.
    All,
}

impl Reach<'_> {
    /// Whether the blob or layer `digest`, which is stored at `path`, may be removed.
    fn has(self, digest: Option<Digest>, path: &Path) -> bool {
        match self {
            Self::All => true,
            Self::Only(parts) => digest.is_some_and(|digest| parts.contains(&digest)),
            Self::Older(than) => {
                fs::metadata(path).and_then(|data| data.modified()).is_ok_and(|time| time < than)
            }
        }
    }
}

/// Data that must stay.
#[derive(Debug, Default)]
struct Needed {
    images: BTreeSet<Digest>,
    /// Blobs and layers, by their digests.
    parts: BTreeSet<Digest>,
    /// Layers on which tasks run, by number.
    layers: BTreeSet<u64>,
}

impl Images {
    /// Keeps `images` until the next call. Pass the images of all services, including the images in the services'
    /// earlier specs.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn pin(&self, images: &BTreeSet<Digest>) -> Result<(), Error> {
        self.names().pin(images)
    }

    /// Removes unneeded data that was stored more than an hour ago, unless a call in the last hour found the data
    /// needed, or the store was opened in that hour. Removes more if the free space is less than twice the setting
    /// `reserve_bytes`. Also makes new layers durable. Call this function every few minutes. Blocks on the disk.
    ///
    /// # Errors
    /// When the disk fails, or the images that a task uses cannot be determined. In the second case, nothing is
    /// removed.
    pub fn collect(&self, now: SystemTime) -> Result<Freed, Error> {
        self.registries().close_idle();
        self.settle()?;
        let freed = self.sweep(Reach::Older(now - AGE_MIN))?;
        let wanted = self.settings().reserve_bytes.saturating_mul(2);
        let more = self.make_room(wanted)?;
        Ok(Freed { count: freed.count + more.count, bytes: freed.bytes + more.bytes })
    }

    /// Makes new layers durable. A layer that is not durable yet has to be unpacked again after a power cut.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn settle(&self) -> Result<(), Error> {
        self.layers().settle()
    }

    /// Removes all unneeded data if fewer than `wanted` bytes are free, or if inodes are running out. If bytes are
    /// still lacking, also removes the blobs that can be downloaded again.
    ///
    /// # Errors
    /// The same as for [`Images::collect`].
    pub fn make_room(&self, wanted: u64) -> Result<Freed, Error> {
        let disk = self.disk()?;
        // As for bytes, less than twice the reserve counts as low.
        if free(&disk) >= wanted && disk.f_favail >= disk.f_files / FILES_SHARE * 2 {
            return Ok(Freed::default());
        }
        let mut freed = self.sweep(Reach::All)?;
        if self.free()? < wanted {
            let more = self.drop_packed()?;
            freed = Freed { count: freed.count + more.count, bytes: freed.bytes + more.bytes };
        }
        if freed.count > 0 {
            tracing::info!(
                count = freed.count,
                bytes = freed.bytes,
                "images removed to free disk space"
            );
        }
        Ok(freed)
    }

    /// Frees space for layers that will be pulled, both compressed and unpacked.
    ///
    /// # Errors
    /// [`Error::DiskFull`] if even the compressed layers do not fit.
    pub(crate) fn room_for(&self, layers: &[Descriptor]) -> Result<(), Error> {
        let packed = layers.iter().map(|layer| layer.size).fold(0, u64::saturating_add);
        let reserve = self.settings().reserve_bytes;
        let usual = packed.saturating_mul(1 + INFLATED).saturating_add(reserve);
        let least = packed.saturating_add(reserve);
        let disk = self.disk()?;
        let full = |free| {
            let lacks = Lack::Bytes { needs: usual, free };
            Err(Error::DiskFull { path: self.dir().to_owned(), lacks })
        };
        if packed == 0 {
            return Ok(());
        }
        if let Some(budget) = self.budget().filter(|it| !it.has_room(usual - reserve)) {
            self.free_all()?;
            if !budget.has_room(packed) {
                return Err(Error::OverQuota);
            }
        }
        // Remove nothing if the image is larger than the whole disk.
        if least > disk.f_blocks.saturating_mul(disk.f_frsize) {
            return full(free(&disk));
        }
        self.make_room(usual)?;
        let free = self.free()?;
        if free < least { full(free) } else { Ok(()) }
    }

    /// Stores a manifest or a configuration of a pull. Frees space if the disk is too full even for that.
    ///
    /// # Errors
    /// [`Error::DiskFull`] names only the reserve, because the size of the image is not known yet.
    pub(crate) fn keep_document(&self, bytes: &[u8]) -> Result<(), Error> {
        let first = self.blobs().put(bytes);
        if !matches!(first, Err(Error::DiskFull { .. } | Error::OverQuota)) {
            return first.map(drop);
        }
        let needs = self.settings().reserve_bytes.saturating_add(bytes.len() as u64);
        self.make_room(needs)?;
        let second = self.blobs().put(bytes);
        let Err(Error::DiskFull { path, .. }) = second else { return second.map(drop) };
        Err(Error::DiskFull { path, lacks: self.lack(Some(needs)) })
    }

    /// Adds the cause to a disk-full error: either the file system has too many files, or the image `digest` needs
    /// more bytes than are free. Other errors are returned unchanged.
    pub(crate) fn measured(&self, digest: Digest, error: Error) -> Error {
        let Error::DiskFull { path, lacks: Lack::Unknown } = error else { return error };
        Error::DiskFull { path, lacks: self.lack(self.still_needs(digest).ok()) }
    }

    /// The resource that the disk lacks for an operation that `needs` this many free bytes.
    fn lack(&self, needs: Option<u64>) -> Lack {
        match (self.disk(), needs) {
            (Ok(disk), _) if disk.f_favail < disk.f_files / FILES_SHARE => Lack::Files,
            (Ok(disk), Some(needs)) => Lack::Bytes { needs, free: free(&disk) },
            _unknown => Lack::Unknown,
        }
    }

    /// Approximate number of bytes that must be free for the parts of an image that are not unpacked yet.
    fn still_needs(&self, digest: Digest) -> Result<u64, Error> {
        let (_digest, manifest) = self.own_manifest(digest)?;
        let config = self.any_config(&manifest)?;
        let mut needs = self.settings().reserve_bytes;
        for (blob, (diff_id, on)) in manifest.layers.iter().zip(stacked(&config.rootfs.diff_ids)) {
            if self.layers().find(diff_id, on)?.is_none() {
                let missing = blob.size.saturating_sub(self.blobs().arrived(blob.digest));
                let unpacked = blob.size.saturating_mul(INFLATED);
                needs = needs.saturating_add(missing).saturating_add(unpacked);
            }
        }
        Ok(needs)
    }

    /// A text for the user that says what is using the image `digest`, and how to release the image. `in_use`
    /// lists the images of tasks.
    pub(crate) fn user_of(&self, digest: Digest, in_use: &[InUse]) -> Option<&'static str> {
        if in_use.iter().any(|task| task.image == Some(digest)) {
            return Some("a task: remove its service, or try again when the task has stopped");
        }
        if self.names().pins().contains(&digest) {
            return Some(
                "a service, or an earlier version of one: remove the service first, or its fleet",
            );
        }
        let is_leased = self.leases().held().contains_key(&digest);
        is_leased.then_some("a container that is starting, or a pull: try again afterwards")
    }

    /// The images and layers that the tasks of this node use.
    pub(crate) fn in_use(&self) -> Result<Vec<InUse>, Error> {
        let Some(tasks) = &self.settings().tasks else { return Ok(Vec::new()) };
        tasks.in_use().map_err(Error::io("ask tasks for their images in", self.dir()))
    }

    /// Removes those blobs and layers in `parts` that are not needed.
    pub(crate) fn free_parts(&self, parts: &BTreeSet<Digest>) -> Result<Freed, Error> {
        self.sweep(Reach::Only(parts))
    }

    /// Removes all unneeded data.
    pub(crate) fn free_all(&self) -> Result<Freed, Error> {
        self.sweep(Reach::All)
    }

    fn note_freed(&self, freed: &Freed) {
        if let Some(budget) = self.budget().filter(|_| freed.count > 0) {
            budget.invalidate();
        }
    }

    fn disk(&self) -> Result<StatVfs, Error> {
        statvfs(self.dir()).map_err(Error::errno("look at the disk of", self.dir()))
    }

    fn free(&self) -> Result<u64, Error> {
        self.disk().map(|disk| free(&disk))
    }

    /// All data that must stay. `leased` yields the digests that are currently leased.
    fn needed(&self, leased: impl Iterator<Item = Digest>) -> Result<Needed, Error> {
        let mut needed = Needed { images: self.names().pins(), ..Needed::default() };
        needed.images.extend(self.names().tags().into_values());
        needed.images.extend(leased);
        for task in self.in_use()? {
            needed.images.extend(task.image);
            needed.layers.extend(task.numbers());
        }
        for image in &needed.images {
            needed.parts.extend(self.parts(*image));
            needed.parts.extend(self.diff_ids(*image));
        }
        Ok(needed)
    }

    fn sweep(&self, reach: Reach<'_>) -> Result<Freed, Error> {
        // While this guard is held, no new lease can be taken.
        let leased = self.leases().held();
        let mut needed = self.needed(leased.keys().copied())?;
        self.confirmed().retain(&needed.images);
        if let Reach::Older(than) = reach {
            let recent = self.last_needed().update(&needed.parts, than + AGE_MIN, than);
            needed.parts.extend(recent);
        }
        needed.parts.extend(match reach {
            Reach::Older(than) => self.forget_steps(Some(than + AGE_MIN - CACHE_AGE)),
            Reach::All => self.forget_steps(None),
            Reach::Only(_) => Vec::new(),
        });
        let nothing = BTreeSet::new();
        let reach = match reach {
            Reach::Older(than) if self.last_needed().has_gap(than + AGE_MIN, than) => {
                Reach::Only(&nothing)
            }
            Reach::Older(_) | Reach::Only(_) | Reach::All => reach,
        };
        let (mut freed, mut gone) = (Freed::default(), Vec::new());
        for (digest, path) in self.blobs().files()? {
            if !needed.parts.contains(&digest) && reach.has(Some(digest), &path) {
                gone.push(freed.take(self.blobs().discard(&path)?));
            }
        }
        for (number, diff_id) in self.layers().all()? {
            let path = self.layers().record(number);
            let is_needed = diff_id.is_some_and(|diff_id| needed.parts.contains(&diff_id));
            let is_needed = is_needed || needed.layers.contains(&number);
            if !is_needed && reach.has(diff_id, &path) {
                gone.push(freed.take(self.layers().discard(number)?));
            }
        }
        let lost = |digest: &Digest| self.blobs().size(*digest).is_none();
        self.names()
            .forget_signatures(&|image, blob| !leased.contains_key(&image) && lost(&blob))?;
        let lost: Vec<_> = self.names().images().into_keys().filter(lost).collect();
        self.names().remove(&[], &lost)?;
        drop(leased);
        // Deleting the discarded files may take a long time, so no lock is held.
        gone.iter().chain(&self.layers().leftovers()?).for_each(|path| clear(path));
        self.note_freed(&freed);
        Ok(freed)
    }

    /// Removes the compressed blob of each unpacked layer, if a registry is known to have that blob.
    fn drop_packed(&self) -> Result<Freed, Error> {
        self.layers().settle()?;
        let leased = self.leases().held();
        let (mut freed, mut gone) = (Freed::default(), Vec::new());
        let (mut kept, mut packed) = (BTreeSet::new(), BTreeSet::new());
        for (image, known) in self.names().images() {
            let Ok((_digest, manifest)) = self.own_manifest(image) else { continue };
            let Ok(config) = self.any_config(&manifest) else { continue };
            let is_in_registry = known.is_pulled && self.confirmed().has(image);
            for (layer, (diff_id, on)) in
                manifest.layers.iter().zip(stacked(&config.rootfs.diff_ids))
            {
                let may_go = is_in_registry && self.layers().find(diff_id, on)?.is_some();
                let group = if may_go { &mut packed } else { &mut kept };
                group.insert(layer.digest);
            }
        }
        for digest in packed.difference(&kept).filter(|digest| !leased.contains_key(digest)) {
            if self.blobs().size(*digest).is_some() {
                gone.push(freed.take(self.blobs().discard(&self.blobs().path(*digest))?));
            }
        }
        drop(leased);
        gone.iter().for_each(|path| clear(path));
        self.note_freed(&freed);
        Ok(freed)
    }
}

/// Number of free bytes.
fn free(disk: &StatVfs) -> u64 {
    disk.f_bavail.saturating_mul(disk.f_frsize)
}

/// Deletes discarded files. If some files remain, the next garbage collection deletes them.
fn clear(path: &Path) {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        // A layer that an earlier process left behind is listed twice, so the second attempt to remove the layer
        // finds nothing.
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "cannot remove the files of an image");
        }
        _removed => {}
    }
}

impl Freed {
    fn take(&mut self, (path, bytes): (PathBuf, u64)) -> PathBuf {
        self.count += 1;
        self.bytes += bytes;
        path
    }
}
