//! The handle for a node's images.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use swarm_file::{Budget, DiskReserve, RESERVE_BYTES};
use swarm_model::clock::Clock;
use swarm_model::meta::Revision;
use tokio::sync::Notify;

use crate::contents::stacked;
use crate::known_deltas::Deltas;
use crate::known_volumes::KnownVolumes;
use crate::last_needed::LastNeeded;
use crate::manifest::Descriptor;
use crate::memory::Memory;
use crate::pull::Arrivals;
use crate::registry::{Credentials, KnownManifests, Registries, RegistrySettings};
use crate::store::{Blobs, ByUser, Layer, Layers, Lease, Leases, Names, Way};
use crate::{Digest, Error, ImageConfig, Lack, Platform, Reference, Tasks, programs};

/// The node's position in the history of its cluster.
pub trait Revisions: std::fmt::Debug + Send + Sync {
    /// The newest revision that this node has applied.
    fn newest(&self) -> Revision;
}

/// Settings of a node's images.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The platform of this node, which selects the variant of each image.
    pub platform: Platform,
    /// The directory of `binfmt_misc`. An image for one other platform runs if it has an emulator for that.
    pub emulators: Option<PathBuf>,
    /// Number of bytes that must stay free on the disk when images are stored.
    pub reserve_bytes: u64,
    /// The tasks of this node. Their images are kept.
    pub tasks: Option<Arc<dyn Tasks>>,
    /// How registries are reached.
    pub registries: RegistrySettings,
    /// Without a clock, neither the time of a tag nor that of the start is recorded.
    pub clock: Option<Arc<dyn Clock>>,
    /// The revisions for [`Images::tagged_at`].
    pub revisions: Option<Arc<dyn Revisions>>,
    /// Limits the disk space of the store and its builds. With a budget, the number of names is limited too.
    pub budget: Option<Arc<dyn Budget>>,
    /// The signal for [`Images::added`], which several stores may share.
    pub added: Arc<Notify>,
}

impl Default for Settings {
    fn default() -> Self {
        let registries = RegistrySettings::default();
        let (platform, reserve_bytes) = (Platform::here(), RESERVE_BYTES);
        Self {
            platform,
            emulators: None,
            reserve_bytes,
            tasks: None,
            registries,
            clock: None,
            revisions: None,
            budget: None,
            added: Arc::default(),
        }
    }
}

/// All images of a node. All clones refer to the same store.
#[derive(Debug, Clone)]
pub struct Images(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    settings: Settings,
    registries: Registries,
    confirmed: KnownManifests,
    volumes: KnownVolumes,
    arrivals: Arrivals,
    deltas: Mutex<Deltas>,
    memory: Memory,
    blobs: Blobs,
    layers: Layers,
    names: Names,
    leases: Arc<Leases>,
    last_needed: LastNeeded,
    read_only: Option<String>,
}

/// An image from which containers can start.
#[derive(Debug)]
pub struct Unpacked {
    /// The digest that was requested.
    pub digest: Digest,
    /// The directories for overlayfs, the top one first. Empty for an image without files.
    pub layers: Vec<PathBuf>,
    /// Owner and mode of the container's `/`. They must be set on the writable upper directory, because overlayfs
    /// takes them from there.
    pub root: Root,
    /// The image's defaults for its containers.
    pub config: ImageConfig,
    /// Keeps the image on this node.
    pub lease: Lease,
}

/// Owner and mode of `/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Root {
    /// Permission bits.
    pub mode: u32,
    /// User.
    pub uid: u32,
    /// Group.
    pub gid: u32,
}

impl Default for Root {
    fn default() -> Self {
        Self { mode: 0o755, uid: 0, gid: 0 }
    }
}

impl Images {
    /// Opens the folder `dir`, or creates it. Only one process can use it at a time.
    ///
    /// # Errors
    /// When another process uses the folder, or the disk fails.
    pub fn open(dir: &Path, settings: Settings) -> Result<Self, Error> {
        Self::open_as(dir, settings, None)
    }

    /// Opens the existing folder `dir` without writing to it. Containers can start from the stored images.
    /// Operations that need to write are refused with the reason `why`, until the folder is reopened for writing.
    ///
    /// # Errors
    /// The same as for [`Images::open`].
    pub fn open_read_only(dir: &Path, settings: Settings, why: String) -> Result<Self, Error> {
        Self::open_as(dir, settings, Some(why))
    }

    fn open_as(dir: &Path, settings: Settings, read_only: Option<String>) -> Result<Self, Error> {
        let (names, were_lost) = Names::open(dir, read_only.is_some())?;
        let names = names.with(settings.added.clone(), settings.budget.is_some());
        let reserve = DiskReserve::new(settings.reserve_bytes).within(settings.budget.clone());
        let blobs = Blobs::open(dir, reserve.clone(), read_only.is_some())?;
        let layers = Layers::open(dir, reserve, read_only.clone())?;
        let registries = Registries::new(settings.registries.clone());
        let (leases, arrivals) = (Arc::default(), Arrivals::default());
        let dir = dir.to_owned();
        let last_needed = LastNeeded::since(settings.clock.as_ref().map(|clock| clock.now()));
        let memory = settings.budget.as_ref().map(|_| Memory::limited()).unwrap_or_default();
        let images = Self(Arc::new(Inner {
            dir,
            settings,
            registries,
            confirmed: KnownManifests::default(),
            volumes: KnownVolumes::default(),
            arrivals,
            deltas: Mutex::default(),
            memory,
            blobs,
            layers,
            names,
            leases,
            last_needed,
            read_only,
        }));
        if were_lost {
            images.rename_all()?;
        }
        Ok(images)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.0.dir
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// See [`Settings::budget`].
    pub fn budget(&self) -> Option<&Arc<dyn Budget>> {
        self.0.settings.budget.as_ref()
    }

    /// The memory for archives and builds, which is limited if the store has a budget.
    pub fn memory(&self) -> &Memory {
        &self.0.memory
    }

    pub(crate) fn registries(&self) -> &Registries {
        &self.0.registries
    }

    pub(crate) fn confirmed(&self) -> &KnownManifests {
        &self.0.confirmed
    }

    /// Whether `registry`, written as in image names, accepts a login. A registry that needs no login accepts
    /// every login.
    ///
    /// # Errors
    /// [`Error::Login`] or [`Error::Forbidden`] if the registry refuses the login. Other errors say why the
    /// registry did not respond.
    pub async fn check_login(&self, registry: &str, login: Credentials) -> Result<(), Error> {
        self.registries().check(registry, login).await
    }

    /// Downloads the content at an HTTP or HTTPS URL. No login is sent.
    ///
    /// # Errors
    /// When the URL is invalid, or the request fails.
    pub async fn download(&self, url: &str) -> std::io::Result<crate::Chunks> {
        self.registries().download(url).await
    }

    pub(crate) fn deltas(&self) -> &Mutex<Deltas> {
        &self.0.deltas
    }

    pub(crate) fn arrivals(&self) -> &Arrivals {
        &self.0.arrivals
    }

    pub(crate) fn known_volumes(&self) -> &KnownVolumes {
        &self.0.volumes
    }

    pub(crate) fn layers(&self) -> &Layers {
        &self.0.layers
    }

    /// Whether the folder was opened read-only.
    pub fn is_read_only(&self) -> bool {
        self.0.read_only.is_some()
    }

    /// Refuses the operation `what` if nothing can be written.
    pub(crate) fn need_writes(&self, what: &'static str) -> Result<(), Error> {
        match &self.0.read_only {
            Some(why) => Err(Error::ReadOnly { what, why: why.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn leases(&self) -> &Leases {
        &self.0.leases
    }

    pub(crate) fn last_needed(&self) -> &LastNeeded {
        &self.0.last_needed
    }

    pub(crate) fn blobs(&self) -> &Blobs {
        &self.0.blobs
    }

    pub(crate) fn names(&self) -> &Names {
        &self.0.names
    }

    pub(crate) fn lease(&self) -> Lease {
        self.0.leases.lease()
    }

    /// The digest of `name` on this node.
    ///
    /// # Errors
    /// [`Error::Unknown`].
    pub fn find(&self, name: &Reference) -> Result<Digest, Error> {
        let tagged = || name.tagged().and_then(|name| self.0.names.get(&name));
        let found = match name.digest() {
            Some(digest) => self.has(digest).then_some(digest),
            None => tagged(),
        };
        found.ok_or_else(|| Error::Unknown { image: name.familiar() })
    }

    /// Whether the image is on this node. Its manifest alone does not count, because a lookup stores it too.
    pub(crate) fn has(&self, digest: Digest) -> bool {
        self.0.blobs.size(digest).is_some()
            && (self.names().has_image(digest)
                || self.missing(digest).is_none()
                || self.lacking(digest).is_ok_and(|layers| layers.is_empty()))
    }

    /// Whether the image came from a registry or another node. That source may have a newer image under the same
    /// name.
    pub fn is_pulled(&self, digest: Digest) -> bool {
        self.names().images().get(&digest).is_some_and(|known| known.is_pulled)
    }

    /// Whether `name` should be looked up in its registry, instead of keeping the local image. `digest` is the
    /// image that `name` refers to on this node.
    ///
    /// A name without a registry and a namespace, like `app:1`, is looked up at Docker Hub only if the local image
    /// came from that Docker Hub repository. [`Images::is_pulled`] alone is not enough, because it is also true
    /// for a local image that was pushed under another name. An unrelated public `app:1` must not replace such an
    /// image.
    pub fn follows_registry(&self, name: &Reference, digest: Digest) -> bool {
        let Some(known) = self.names().images().remove(&digest) else { return false };
        let is_its_source = known.source.is_none_or(|source| source.shares_repository(name));
        known.is_pulled && (is_its_source || !name.is_bare())
            || known.pushed.iter().any(|pushed| pushed.shares_repository(name))
    }

    /// Whether the image `digest` is stored here, and no registry is known to have it under `name`.
    pub fn is_loaded(&self, name: &Reference, digest: Digest) -> bool {
        self.names().images().contains_key(&digest) && !self.follows_registry(name, digest)
    }

    /// Whether another node could copy the whole image from this one. Blocks on the disk.
    pub fn is_complete(&self, digest: Digest) -> bool {
        self.missing(digest).is_none()
    }

    /// Waits until an image has been pulled, loaded or built since the last call. Only one task may wait.
    ///
    /// # Cancel safety
    /// Safe.
    pub async fn added(&self) {
        self.names().added().await;
    }

    /// The record for a tag that a user sets now.
    pub(crate) fn by_user(&self) -> ByUser {
        let Settings { clock, revisions, .. } = self.settings();
        let revision = revisions.as_ref().map(|it| it.newest()).unwrap_or_default();
        ByUser { at: clock.as_ref().map(|clock| clock.now()), revision, upload: None }
    }

    /// The revision at which a user set the tag `name`, for example with a load or a build. `None` if a pull set
    /// the tag.
    pub fn tagged_at(&self, name: &Reference) -> Option<Revision> {
        let by_user = self.names().by_user(name);
        by_user.at.and(Some(by_user.revision))
    }

    /// Unpacks the image `digest`; layers that are already unpacked are reused. May be called concurrently.
    /// If the disk runs out of inodes, removes all unneeded data and tries again.
    ///
    /// # Errors
    /// The reason why no container can start from the image. Completed parts are kept for the next attempt.
    pub fn image(&self, digest: Digest) -> Result<Unpacked, Error> {
        let mut lease = self.lease();
        lease.add(digest);
        let attempt = || {
            let unpacked = self.unpacked(digest, |blob| self.blobs().reader("layer", blob.digest));
            unpacked.map_err(|error| self.measured(digest, error))
        };
        let first = attempt();
        // A manifest does not say how many files a layer has, so inodes cannot be freed in advance.
        let lacks_files = matches!(first, Err(Error::DiskFull { lacks: Lack::Files, .. }));
        if lacks_files && self.free_all().is_ok_and(|freed| freed.count > 0) {
            return attempt();
        }
        first
    }

    /// Like [`Images::image`], but also lists the image under `name` if it is not listed yet. A pull that is
    /// interrupted during unpacking leaves such an image.
    ///
    /// # Errors
    /// The same as for [`Images::image`]. A failure to list the image is only logged, because containers must
    /// start on a full disk.
    pub fn image_as(&self, name: &Reference, digest: Digest) -> Result<Unpacked, Error> {
        let unpacked = self.image(digest)?;
        if !self.is_read_only() && !self.names().images().contains_key(&digest) {
            let entry = [(Some(name.pinned(digest)), digest)];
            let listed = self.blobs().sync().and_then(|()| self.names().add(&entry, Way::Copied));
            if let Err(error) = listed {
                tracing::warn!(image = %name, %error, "cannot add an image to the list");
            }
        }
        Ok(unpacked)
    }

    /// Returns the error to report when the layer `blob` could not be unpacked. If the blob is damaged on the
    /// disk, it is removed and reported as missing, so that the next pull or load replaces it.
    fn examined(&self, blob: Digest, error: Error) -> Error {
        let may_be_damage =
            matches!(error, Error::Damaged { .. } | Error::Mismatch { .. } | Error::Refused { .. });
        match may_be_damage && self.blobs().discard_damaged(blob) {
            true => Error::Incomplete { what: "layer", digest: blob },
            false => error,
        }
    }

    /// Like [`Images::image`], but reads the layers through `open`.
    pub(crate) fn unpacked<R: Read + Send>(
        &self,
        digest: Digest,
        open: impl Fn(&Descriptor) -> Result<R, Error>,
    ) -> Result<Unpacked, Error> {
        let mut lease = self.lease();
        lease.add(digest);
        let (_digest, manifest) = self.own_manifest(digest)?;
        let config = self.config(digest, &manifest)?;
        let (layers, root) =
            self.stack(&manifest.layers, &config.rootfs.diff_ids, &mut lease, open)?;
        let (here, label) = (&self.settings().platform, config.platform);
        let is_emulated =
            || self.settings().emulators.as_ref().is_some_and(|it| label.is_emulated(it));
        if !label.os.is_empty() && !here.runs(&label) && !is_emulated() {
            if !programs::are_for(&layers, &here.architecture) {
                return Err(self.other_platform(digest, vec![label]));
            }
            tracing::info!(image = %digest, %label, "an image is labelled with a wrong platform");
        }
        Ok(Unpacked { digest, layers, root, config: config.config, lease })
    }

    /// Unpacks layers, the lowest one first. Returns their directories, the top one first.
    pub(crate) fn stack<R: Read + Send>(
        &self,
        blobs: &[Descriptor],
        diff_ids: &[Digest],
        lease: &mut Lease,
        open: impl Fn(&Descriptor) -> Result<R, Error>,
    ) -> Result<(Vec<PathBuf>, Root), Error> {
        let _memory = self.memory().enter();
        let (mut stack, mut root): (Vec<Layer>, _) = (Vec::new(), Root::default());
        for (blob, (diff_id, on)) in blobs.iter().zip(stacked(diff_ids)) {
            let layer = loop {
                let unpacked = self.layers().unpack(diff_id, on, &stack, || open(blob));
                let layer = unpacked.map_err(|error| self.examined(blob.digest, error))?;
                // A damaged layer may be replaced before the container starts. In that case, this lease keeps the
                // damaged layer from being removed.
                lease.add(layer.when_retired());
                if self.layers().read(layer.number).is_some() {
                    break layer;
                }
            };
            if layer.record.is_opaque {
                stack.clear();
            }
            if let Some((mode, uid, gid)) = layer.record.root {
                root = Root { mode, uid, gid };
            }
            // overlayfs refuses a directory that occurs twice. Only the topmost occurrence has an effect, so the
            // lower occurrence is dropped from the list.
            stack.retain(|other| other.number != layer.number);
            stack.push(layer);
        }
        Ok((stack.into_iter().rev().map(|layer| layer.path).collect(), root))
    }
}
