//! Downloads the manifests and the configuration of an image: the small documents that describe its layers.

use futures::stream::StreamExt as _;
use tokio::time::timeout;

use super::{Job, Source, blocking};
use crate::manifest::{DOCUMENT_MAX, Document, Manifest};
use crate::registry::Session;
use crate::{Digest, Error, ImageConfig, Images, Platform};

/// A document of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A manifest, or an index of manifests.
    Manifest,
    /// The configuration, which has the defaults for containers and the list of layers.
    Configuration,
}

/// Gets a manifest from one place. A broken mirror may answer with a web page.
async fn manifest(place: &Session, reference: &str) -> Result<(Digest, Vec<u8>), Error> {
    let (digest, bytes) = place.manifest(reference).await?;
    super::read(digest, &bytes).map(|_document| (digest, bytes))
}

async fn from_upstream(upstream: &dyn super::Upstream, expected: Digest) -> Result<Vec<u8>, Error> {
    let failed = |why: std::io::Error| Error::Upstream { why: why.to_string() };
    let (mut chunks, mut bytes) = (upstream.read(expected, 0).await.map_err(failed)?, Vec::new());
    while bytes.len() as u64 <= DOCUMENT_MAX
        && let Some(part) = chunks.next().await
    {
        bytes.extend_from_slice(&part.map_err(failed)?);
    }
    match Digest::of(&bytes) {
        found if found == expected => Ok(bytes),
        found => Err(Error::Mismatch { what: "document", expected, found }),
    }
}

impl Job<'_> {
    /// The digest in the name, or else the digest that a mirror or the registry has for its tag.
    pub(super) async fn digest(&self) -> Result<Digest, Error> {
        if let Some(digest) = self.name.digest() {
            return Ok(digest);
        }
        let tag = self.name.tag().unwrap_or_default();
        let asked = self.ask_places(self.all_places(), |place| {
            Box::pin(async move {
                match place.digest_of(tag).await? {
                    Some(digest) => Ok((digest, None)),
                    None => manifest(place, tag).await.map(|(digest, bytes)| (digest, Some(bytes))),
                }
            })
        });
        let (_place, (digest, bytes)) = asked.await?;
        self.images.confirmed().add(digest);
        if let Some(bytes) = bytes {
            self.keep_if_possible(digest, bytes).await;
        }
        Ok(digest)
    }

    /// Downloads manifest and configuration, and checks that containers can start from the image.
    pub(super) async fn documents(&mut self) -> Result<Digest, Error> {
        let digest = self.digest().await?;
        self.lease.add(digest);
        self.document(Kind::Manifest, digest).await?;
        let index = match self.images.document(digest)? {
            Document::Manifest(manifest) => return self.configuration(digest, &manifest).await,
            Document::Index(index) => index,
        };
        let platform = &self.images.settings().platform;
        let Some(entry) = index.suiting(platform).into_iter().next() else {
            return Err(self.images.other_platform(digest, index.platforms()));
        };
        self.document(Kind::Manifest, entry.digest).await?;
        match self.images.document(entry.digest)? {
            Document::Manifest(manifest) => self.configuration(digest, &manifest).await,
            Document::Index(_) => {
                let why = "it lists another index".to_owned();
                Err(Error::BadDocument { what: "manifest", digest, why })
            }
        }
    }

    async fn configuration(&self, image: Digest, manifest: &Manifest) -> Result<Digest, Error> {
        self.document(Kind::Configuration, manifest.config.digest).await?;
        self.images.config(image, manifest).map(|_config| image)
    }

    async fn keep(&self, bytes: Vec<u8>) -> Result<(), Error> {
        let images = self.images.clone();
        blocking(move || images.keep_document(&bytes)).await
    }

    /// Stores a document that a lookup has fetched. A lookup also works on a full disk, and frees no space.
    async fn keep_if_possible(&self, digest: Digest, bytes: Vec<u8>) {
        let images = self.images.clone();
        if !images.is_read_only()
            && images.blobs().size(digest).is_none()
            && let Err(error) = blocking(move || images.blobs().put(&bytes)).await
        {
            tracing::debug!(%digest, %error, "a document is not stored");
        }
    }

    /// Downloads a document, or waits for another pull that is downloading it.
    pub(super) async fn document(&self, kind: Kind, digest: Digest) -> Result<(), Error> {
        let arrival = self.images.arrivals().of(digest);
        let _turn = arrival.turn.lock().await;
        if self.images.blobs().size(digest).is_some() {
            return Ok(());
        }
        self.keep(self.fetch_document(kind, digest).await?).await
    }

    /// The platforms of an image; `bytes` is its manifest or index.
    pub(super) async fn platforms(
        &self,
        digest: Digest,
        bytes: &[u8],
    ) -> Result<Vec<Platform>, Error> {
        match super::read(digest, bytes)? {
            Document::Index(index) => {
                // A manifest without a platform may be for any platform.
                let open = index.manifests.iter().filter(|it| it.platform.is_none());
                let open = open.map(|_manifest| Platform::default());
                Ok(index.platforms().into_iter().chain(open).collect())
            }
            Document::Manifest(manifest) => {
                let digest = manifest.config.digest;
                let config = self.read_document(Kind::Configuration, digest).await?;
                Ok(vec![Images::platform_of(digest, &config)?])
            }
        }
    }

    /// The defaults for containers of the image or index `digest`.
    pub(super) async fn defaults(&self, digest: Digest) -> Result<ImageConfig, Error> {
        let (config, bytes) = self.config_file(digest).await?;
        Images::defaults_of(config, &bytes)
    }

    /// The digest and the content of the configuration of the image or index `digest`.
    pub(super) async fn config_file(&self, digest: Digest) -> Result<(Digest, Vec<u8>), Error> {
        let mut document = super::read(digest, &self.read_document(Kind::Manifest, digest).await?)?;
        if let Document::Index(index) = &document {
            let own = index.suiting(&self.images.settings().platform).into_iter().next();
            if let Some(entry) = own.or(index.manifests.first()).map(|entry| entry.digest) {
                document = super::read(entry, &self.read_document(Kind::Manifest, entry).await?)?;
            }
        }
        let Document::Manifest(manifest) = document else {
            let why = "it lists no image".to_owned();
            return Err(Error::BadDocument { what: "manifest", digest, why });
        };
        let config = manifest.config.digest;
        Ok((config, self.read_document(Kind::Configuration, config).await?))
    }

    /// Reads a document from the local store. A missing document is fetched, once for all callers.
    pub(super) async fn read_document(&self, kind: Kind, digest: Digest) -> Result<Vec<u8>, Error> {
        let arrival = self.images.arrivals().of(digest);
        let _turn = arrival.turn.lock().await;
        if let Ok(bytes) = self.stored(kind, digest).await {
            return Ok(bytes);
        }
        let bytes = self.fetch_document(kind, digest).await?;
        self.keep_if_possible(digest, bytes.clone()).await;
        Ok(bytes)
    }

    /// Reads a document from the local store.
    pub(super) async fn stored(&self, kind: Kind, digest: Digest) -> Result<Vec<u8>, Error> {
        let what = match kind {
            Kind::Manifest => "manifest",
            Kind::Configuration => "configuration",
        };
        let images = self.images.clone();
        blocking(move || images.blobs().document(what, digest)).await
    }

    /// Gets a document from another node, a mirror or the registry.
    pub(super) async fn fetch_document(
        &self,
        kind: Kind,
        digest: Digest,
    ) -> Result<Vec<u8>, Error> {
        for source in self.others(digest).await {
            match self.ask_source(source.as_ref(), digest).await {
                Some(bytes) => return Ok(bytes),
                None => {
                    tracing::debug!(?kind, %digest, source = source.name(), "no valid document received")
                }
            }
        }
        if let Some(upstream) = &self.how.upstream {
            return Box::pin(from_upstream(upstream.as_ref(), digest)).await;
        }
        if kind == Kind::Manifest {
            let reference = digest.to_string();
            let reference = reference.as_str();
            let asked =
                self.ask_places(self.all_places(), |place| Box::pin(manifest(place, reference)));
            let (_place, (_digest, bytes)) = asked.await?;
            self.images.confirmed().add(digest);
            return Ok(bytes);
        }
        let asked = self.ask_places(self.all_places(), |place| {
            Box::pin(place.document("configuration", digest))
        });
        asked.await.map(|(_place, bytes)| bytes)
    }

    /// Gets a document from another node; `None` if the received document is incomplete or wrong.
    async fn ask_source(&self, source: &dyn Source, digest: Digest) -> Option<Vec<u8>> {
        let read = async {
            let mut chunks = source.read(digest, 0).await.ok()?;
            let mut bytes = Vec::new();
            while let Some(part) = chunks.next().await {
                bytes.extend_from_slice(&part.ok()?);
                if bytes.len() as u64 > DOCUMENT_MAX {
                    return None;
                }
            }
            Some(bytes)
        };
        let patience = self.images.settings().registries.patience;
        timeout(patience, read).await.ok()?.filter(|bytes| Digest::of(bytes) == digest)
    }
}
