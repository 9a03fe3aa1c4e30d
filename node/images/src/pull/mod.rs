//! Pulls an image: from other nodes, from mirrors, or from its registry.

mod base;
mod blob;
mod borrowed;
mod documents;
mod follow;
mod in_flight;
mod order;
mod partial_file;
mod patch;
mod places;
mod relay;
mod renew;
mod serve;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use tokio::task::JoinHandle;

pub(crate) use borrowed::Borrowed;
use documents::Kind;
pub(crate) use follow::Follow;
pub(crate) use in_flight::Arrivals;
use in_flight::Unfinished;
pub use relay::BlobSizes;
pub use source::{Chunks, Held, Source, Upstream};
pub(crate) use source::{likely_holders, within_reach};

use crate::capabilities::capable_in_history;
use crate::manifest::{Descriptor, Document};
use crate::registry::{Login, OnRetry, Retries, Session};
use crate::store::{Lease, Way};
use crate::{Digest, Error, ImageConfig, Images, Platform, Reference};

/// Maximum number of concurrent downloads per pull.
const AT_ONCE: usize = 3;

/// Settings of a pull.
#[derive(Clone, Default)]
pub struct Pull {
    /// The login for the image's registry.
    pub login: Login,
    /// Other sources of blobs, which are asked before the registry.
    pub sources: Vec<Arc<dyn Source>>,
    /// This node's name, as the other sources know it ([`Source::name`]).
    pub own_name: String,
    /// Called with the progress of each blob. It must not block.
    pub progress: Option<Arc<dyn Fn(Progress) + Send + Sync>>,
    /// Learns why the pull repeats a request.
    pub on_retry: Option<OnRetry>,
    /// Whether the image is pulled to start a task. Such a pull succeeds without the blobs of layers that are
    /// already unpacked. Any other pull stores all blobs, so that the image can be saved and served.
    pub is_for_task: bool,
    /// Replaces the registry for all manifests and blobs. Mirrors are still asked for layers.
    pub upstream: Option<Arc<dyn Upstream>>,
    /// Whether this node's link is metered, so that it asks its sources for deltas.
    pub is_metered: bool,
}

impl Pull {
    /// How long to wait before a task pulls the image, so that many nodes begin one after the other.
    pub fn turn(&self) -> std::time::Duration {
        order::turn(&self.sources, &self.own_name)
    }

    /// Whether there are so many sources that a pull may not ask all of them.
    pub fn has_many_sources(&self) -> bool {
        self.sources.len() > order::FEW
    }

    /// Searches the sources for `image`, and returns whether one has it. Of many sources, only those are kept.
    pub async fn find_holders(&mut self, image: Digest) -> bool {
        let found = source::offering(&self.sources, &self.own_name, image).await;
        let is_offered = !found.is_empty();
        if self.has_many_sources() {
            self.sources = found;
        }
        is_offered
    }
}

impl fmt::Debug for Pull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pull").field("sources", &self.sources).finish_non_exhaustive()
    }
}

/// The progress of a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The blob.
    pub digest: Digest,
    /// Number of bytes received.
    pub done: u64,
    /// Size of the blob in bytes.
    pub size: u64,
}

/// The result of resolving a name on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The digest that the name stands for now, to which a caller can pin the image. If the image has an index,
    /// this is the digest of the index, so that each node finds the image for its own platform.
    pub digest: Digest,
    /// The platforms of the image.
    pub platforms: Vec<Platform>,
}

/// A pulled image.
#[derive(Debug)]
pub struct Pulled {
    /// The digest that the image's name resolved to.
    pub digest: Digest,
    /// Keeps the image on this node, for example until it is started.
    pub lease: Lease,
}

/// A pull in progress.
struct Job<'a> {
    images: &'a Images,
    name: &'a Reference,
    how: &'a Pull,
    places: Vec<Session>,
    /// The number of places up to the last mirror that was slow.
    slow_mirrors: AtomicUsize,
    lease: Lease,
}

impl Images {
    /// The digest that `name` stands for in its registry now, to which a caller can pin the image. If the image
    /// has an index, this is the digest of the index, so that each node finds the image for its own platform.
    ///
    /// # Errors
    /// Why the registry did not return a digest.
    pub async fn resolve(&self, name: &Reference, how: &Pull) -> Result<Digest, Error> {
        self.lookup(name, how).await?.digest().await
    }

    /// The platforms of the image `name`, which must have a digest. Asks this node first, then other sources,
    /// then the registry. The documents are stored, so that no pull has to fetch them again.
    ///
    /// # Errors
    /// Why no source could provide the platforms.
    pub async fn platforms(&self, name: &Reference, how: &Pull) -> Result<Vec<Platform>, Error> {
        let job = self.lookup(name, how).await?;
        let unnamed = || Error::Unknown { image: name.familiar() };
        let digest = name.digest().ok_or_else(unnamed)?;
        let bytes = job.read_document(Kind::Manifest, digest).await?;
        job.platforms(digest, &bytes).await
    }

    /// The defaults for containers of the image `name`, which must have a digest. Uses this node's platform if the
    /// image supports it, and the image's first platform if not. Asks the same sources as [`Self::platforms`].
    ///
    /// # Errors
    /// Why no source could provide the defaults.
    pub async fn defaults(&self, name: &Reference, how: &Pull) -> Result<ImageConfig, Error> {
        let job = self.lookup(name, how).await?;
        job.defaults(name.digest().ok_or_else(|| Error::Unknown { image: name.familiar() })?).await
    }

    /// The volumes that the image `name` declares. Every deploy asks, so the answer is kept.
    ///
    /// # Errors
    /// The same as for [`Self::defaults`].
    pub async fn volumes(&self, name: &Reference, how: &Pull) -> Result<BTreeSet<String>, Error> {
        let digest = name.digest().ok_or_else(|| Error::Unknown { image: name.familiar() })?;
        if let Some(known) = self.known_volumes().of(digest) {
            return Ok(known);
        }
        let paths = Box::pin(self.defaults(name, how)).await?.volumes;
        self.known_volumes().add(digest, &paths);
        Ok(paths)
    }

    /// A file with capabilities in the image `name`, which must have a digest. If the image is not on this node,
    /// only its build history is examined.
    ///
    /// # Errors
    /// Why no source could provide the configuration, or why the image cannot be unpacked.
    pub async fn capable_file(
        &self,
        name: &Reference,
        how: &Pull,
    ) -> Result<Option<String>, Error> {
        let digest = name.digest().ok_or_else(|| Error::Unknown { image: name.familiar() })?;
        let (_digest, config) = self.lookup(name, how).await?.config_file(digest).await?;
        let images = self.clone();
        blocking(move || {
            let found = if images.has(digest) { images.capable_in_layers(digest)? } else { None };
            Ok(found.or_else(|| capable_in_history(&config)))
        })
        .await
    }

    /// Pulls the image `name` for this node's platform and unpacks it. If `name` has no digest, it is stored as a
    /// tag of the pulled image. May be called concurrently: shared parts are downloaded once.
    ///
    /// # Errors
    /// Why the pull failed. Downloaded parts are kept, and the next pull resumes the download.
    ///
    /// # Cancel safety
    /// Dropping the future has the same effect as an error: downloaded parts are kept.
    pub async fn pull(&self, name: &Reference, how: &Pull) -> Result<Pulled, Error> {
        self.need_writes("pull the image")?;
        let mut job = self.job(name, how).await?;
        let digest = job.documents().await?;
        let images = self.clone();
        let missing = blocking(move || {
            let missing = images.lacking(digest)?;
            images.room_for(&missing).map(|()| missing)
        })
        .await?;
        for layer in &missing {
            job.lease.add(layer.digest);
        }
        let arrivals = missing.iter().map(|layer| Unfinished(self.arrivals().of(layer.digest)));
        let arrivals: Vec<_> = arrivals.collect();
        let unpacking = tokio::task::spawn_blocking({
            let (images, coming) = (self.clone(), missing.clone());
            move || {
                let is_coming =
                    |blob: &Descriptor| coming.iter().any(|layer| layer.digest == blob.digest);
                images.unpacked(digest, |blob| match is_coming(blob) {
                    true => {
                        Ok(Box::new(Follow::new(&images, blob.digest, 0)) as Box<dyn Read + Send>)
                    }
                    false => Ok(Box::new(images.blobs().reader("layer", blob.digest)?)),
                })
            }
        });
        // Boxed, because without the box the compiler cannot prove that the pull's future is `Send`.
        let fetches: Vec<BoxFuture<'_, _>> =
            missing.iter().map(|layer| job.blob("layer", layer).boxed()).collect();
        let fetched = stream::iter(fetches).buffer_unordered(AT_ONCE);
        let fetched: Result<Vec<()>, Error> = fetched.try_collect().await;
        // If a download failed, dropping `arrivals` also stops the unpacking.
        drop(arrivals);
        let unpacked = joined(unpacking).await;
        let images = self.clone();
        blocking(move || {
            fetched.map_err(|error| images.measured(digest, error))?;
            // All downloads succeeded, so a failed unpacking gets a second try. The first try may have failed only
            // because it read a layer during the download, and did not notice that another pull had resumed that
            // download.
            if unpacked.is_err() {
                images.image(digest)?;
            }
            Ok(())
        })
        .await?;
        job.complete(digest).await?;
        // This node may become the last one with an image that is in no registry.
        if !self.confirmed().has(digest) && self.names().signatures(digest).is_none() {
            self.copy_signatures(digest, how).await;
        }
        let (images, name) = (self.clone(), name.clone());
        blocking(move || {
            images.blobs().sync()?;
            let way = if name.digest().is_some() { Way::Copied } else { Way::Pulled };
            images.names().add(&[(Some(name), digest)], way)
        })
        .await?;
        Ok(Pulled { digest, lease: job.lease })
    }

    /// A job that only reads documents.
    async fn lookup<'a>(&'a self, name: &'a Reference, how: &'a Pull) -> Result<Job<'a>, Error> {
        let mut job = self.job(name, how).await?;
        job.places.iter_mut().for_each(|place| place.retries = Retries::LOOKUP);
        Ok(job)
    }

    async fn job<'a>(&'a self, name: &'a Reference, how: &'a Pull) -> Result<Job<'a>, Error> {
        let mut places = self.registries().places(name, &how.login).await?;
        places.iter_mut().for_each(|place| place.on_retry.clone_from(&how.on_retry));
        Ok(Job {
            images: self,
            name,
            how,
            places,
            slow_mirrors: AtomicUsize::new(0),
            lease: self.lease(),
        })
    }
}

/// Runs `work` on tokio's blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    joined(tokio::task::spawn_blocking(work)).await
}

/// Waits for work on the blocking thread pool to finish.
async fn joined<T>(work: JoinHandle<T>) -> T {
    match work.await {
        Ok(done) => done,
        Err(ended) if ended.is_panic() => std::panic::resume_unwind(ended.into_panic()),
        // The tokio runtime is shutting down and never started the work. The shutdown also drops the caller.
        Err(_shut_down) => std::future::pending().await,
    }
}

/// Parses the manifest or index `digest`.
pub(crate) fn read(digest: Digest, bytes: &[u8]) -> Result<Document, Error> {
    Document::read(bytes).map_err(|why| Error::BadDocument { what: "manifest", digest, why })
}

impl Job<'_> {
    /// Downloads the blobs of layers that were unpacked before this pull. Another image may have brought such a
    /// layer with another compression, or the blob was removed to free space.
    async fn complete(&mut self, image: Digest) -> Result<(), Error> {
        // A task needs none of these blobs. It only fetches them as a copy of an image that may be in no registry.
        if self.how.is_for_task && self.images.confirmed().has(image) {
            return Ok(());
        }
        match self.fetch_absent(image).await {
            Err(error) if self.how.is_for_task => {
                tracing::warn!(%image, %error, "the image can run, but other nodes cannot copy it");
                Ok(())
            }
            fetched => fetched,
        }
    }

    async fn fetch_absent(&mut self, image: Digest) -> Result<(), Error> {
        let images = self.images.clone();
        let absent = blocking(move || {
            let absent = images.absent_blobs(image)?;
            images.room_for(&absent).map(|()| absent)
        })
        .await?;
        for layer in &absent {
            self.lease.add(layer.digest);
            let _unfinished = Unfinished(self.images.arrivals().of(layer.digest));
            self.blob("layer", layer).boxed().await?;
        }
        Ok(())
    }

    /// Other nodes from which a blob can be read.
    async fn others(&self, digest: Digest) -> Vec<Arc<dyn Source>> {
        let wait = self.images.settings().registries.patience / 4;
        source::choose(&self.how.sources, &self.how.own_name, digest, wait).await
    }
}
