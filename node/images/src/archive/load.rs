//! Reads archives of images: OCI layouts, and both formats of `docker save`.
//!
//! An archive is read as a stream, and the list of images may be the archive's last file. Each file is therefore
//! stored as a blob first, and the list is resolved afterwards.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use swarm_file::archive::Members;
use swarm_file::shown::plain;
use tar::EntryType;

use super::names::{SIGNATURES, clean, of_entry, subject_of};
use crate::layer::inflate;
use crate::manifest::{
    DOCUMENT_MAX, Descriptor, Index, Manifest, OCI_CONFIG, OCI_MANIFEST, absent, check_weight,
    weight,
};
use crate::memory::{Memory, Reservation};
use crate::store::{Lease, Way};
use crate::{Digest, Error, Images, Reference};

/// Maximum number of files in an archive.
const FILES_MAX: usize = 100_000;
/// Maximum size of their names and of the targets of their links. A real name has less than 80 bytes.
const NAMES_MAX: usize = 16 << 20;
/// Both limits for a tenant, which loads several archives at once.
const TENANT_MAX: (usize, usize) = (10_000, 2 << 20);
/// The memory that a file takes besides its name, with its lease.
const FILE_BYTES: usize = 320;
/// A list becomes its entries, their manifests, and the JSON of these.
const LIST_COPIES: usize = 4;
/// The list of images in an OCI layout.
const OCI_LIST: &str = "index.json";
/// The list of images that `docker save` writes.
const DOCKER_LIST: &str = "manifest.json";
/// The folder for blobs in an OCI layout.
const BLOBS: &str = "blobs/sha256";

/// An image that was loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// Its name, if the archive has one.
    pub name: Option<Reference>,
    /// Its digest.
    pub digest: Digest,
}

/// A file that was stored as a blob.
#[derive(Debug, Clone, Copy)]
struct Stored {
    digest: Digest,
    size: u64,
}

/// The contents of an archive.
#[derive(Debug, Default)]
struct Received {
    files: BTreeMap<PathBuf, Stored>,
    /// If several images share a layer, old versions of Docker store the layer once and write links for the other
    /// copies.
    links: BTreeMap<PathBuf, PathBuf>,
    lists: BTreeMap<&'static str, Vec<u8>>,
    /// The number of files and links so far, and the size of their names.
    count: usize,
    name_bytes: usize,
    memory: Reservation,
}

/// An entry of [`DOCKER_LIST`].
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    config: PathBuf,
    #[serde(default, deserialize_with = "absent")]
    repo_tags: Vec<String>,
    #[serde(default, deserialize_with = "absent")]
    layers: Vec<PathBuf>,
}

fn damaged(why: io::Error) -> Error {
    Error::Damaged { what: "the archive".to_owned(), why }
}

fn none(why: impl Into<String>) -> Error {
    Error::NoImage { why: why.into() }
}

impl Images {
    /// Loads all images of an archive, which may be compressed.
    ///
    /// # Errors
    /// When the archive is damaged, or when one of its images lacks files. An image for several platforms needs
    /// the files of only one platform. After an error, no image gets a name.
    pub fn load(&self, archive: impl Read + Send) -> Result<Vec<Loaded>, Error> {
        self.need_writes("load images")?;
        let (_memory, mut lease) = (self.memory().enter(), self.lease());
        let received = match self.receive(archive, &mut lease) {
            // The parts that have arrived would keep the quota full.
            Err(Error::OverQuota) => {
                drop(lease);
                return self.free_all().and(Err(Error::OverQuota));
            }
            received => received?,
        };
        let loaded = if let Some(list) = received.lists.get(OCI_LIST) {
            self.images_of_oci(list)?
        } else if let Some(list) = received.lists.get(DOCKER_LIST) {
            self.images_of_docker(list, &received, &mut lease)?
        } else {
            return Err(none(
                "it has neither index.json nor manifest.json; use `swarm image import` for an archive of plain \
                 files",
            ));
        };
        if loaded.is_empty() {
            return Err(none("its list is empty"));
        }
        for image in &loaded {
            if let Some((what, digest)) = self.missing(image.digest) {
                let name = image
                    .name
                    .as_ref()
                    .map_or_else(|| image.digest.to_string(), Reference::familiar);
                return Err(none(format!("{what} {digest} of {name} is not in it")));
            }
        }
        self.blobs().sync()?;
        let names: Vec<_> = loaded.iter().map(|image| (image.name.clone(), image.digest)).collect();
        self.names().add(&names, Way::Loaded(self.by_user()))?;
        Ok(loaded)
    }

    /// Stores all files of an archive that may belong to an image.
    fn receive(&self, archive: impl Read + Send, lease: &mut Lease) -> Result<Received, Error> {
        let mut members = Members::new(inflate(archive).map_err(damaged)?);
        let mut received = Received::default();
        while let Some(member) = members.advance().map_err(damaged)? {
            let path = clean(Path::new(OsStr::from_bytes(&member.path)));
            let target = Path::new(OsStr::from_bytes(&member.link));
            match member.kind {
                EntryType::Regular | EntryType::Continuous if !member.is_sparse => {
                    self.receive_file(path, member.size, &mut members, &mut received, lease)?;
                }
                EntryType::Symlink => {
                    let target = clean(&path.parent().unwrap_or(Path::new("")).join(target));
                    received.link(path, target)?;
                }
                EntryType::Link => received.link(path, clean(target))?,
                _ => {}
            }
        }
        Ok(received)
    }

    fn receive_file(
        &self,
        path: PathBuf,
        size: u64,
        content: &mut impl Read,
        received: &mut Received,
        lease: &mut Lease,
    ) -> Result<(), Error> {
        if let Some(list) = [OCI_LIST, DOCKER_LIST].into_iter().find(|list| path == Path::new(list))
        {
            if size > DOCUMENT_MAX {
                return Err(none(format!("its {list} is larger than {} MiB", DOCUMENT_MAX >> 20)));
            }
            let mut bytes = Vec::new();
            content.read_to_end(&mut bytes).map_err(damaged)?;
            check_weight(&bytes).map_err(|why| none(format!("its {list} is too large: {why}")))?;
            received.memory.grow(LIST_COPIES * weight(&bytes)).map_err(none)?;
            received.lists.insert(list, bytes);
            return Ok(());
        }
        let named = path.strip_prefix(BLOBS).ok().and_then(|name| name.to_str());
        let expected = named.and_then(Digest::from_hex);
        let ending = path.extension().unwrap_or_default();
        if expected.is_none() && ending != "json" && ending != "tar" {
            return Ok(());
        }
        received.count(path.capacity())?;
        if let Some(digest) = expected {
            lease.add(digest);
            if self.blobs().size(digest) == Some(size) {
                // The blob is already stored. The file in the archive is named after the same digest, so its
                // content need not be stored again.
                received.files.insert(path, Stored { digest, size });
                return Ok(());
            }
        }
        let stored = self.store(content, expected)?;
        lease.add(stored.digest);
        received.files.insert(path, stored);
        Ok(())
    }

    fn store(&self, content: &mut impl Read, expected: Option<Digest>) -> Result<Stored, Error> {
        let mut writer = self.blobs().writer()?;
        let mut part = vec![0; 128 << 10];
        loop {
            let count = content.read(&mut part).map_err(damaged)?;
            if count == 0 {
                break;
            }
            writer.write_all(&part[..count]).map_err(Error::io("write to", self.dir()))?;
        }
        let (digest, size) = writer.finish("file", expected)?;
        Ok(Stored { digest, size })
    }

    /// Creates the manifests that archives from older Docker versions lack.
    fn images_of_docker(
        &self,
        list: &[u8],
        received: &Received,
        lease: &mut Lease,
    ) -> Result<Vec<Loaded>, Error> {
        let images: Vec<DockerImage> = serde_json::from_slice(list)
            .map_err(|error| none(format!("its {DOCKER_LIST} cannot be read: {error}")))?;
        let mut loaded = Vec::new();
        for image in images {
            let config = received.find(&image.config)?;
            let layer = |path: &PathBuf| {
                let stored = received.find(path)?;
                Ok(stored.descriptor(&self.layer_media_type(stored.digest)?))
            };
            let manifest = Manifest {
                schema_version: 2,
                media_type: Some(OCI_MANIFEST.to_owned()),
                config: config.descriptor(OCI_CONFIG),
                layers: image.layers.iter().map(layer).collect::<Result<_, Error>>()?,
            };
            let bytes = serde_json::to_vec(&manifest).expect("serializes to JSON");
            lease.add(Digest::of(&bytes));
            let digest = self.blobs().put(&bytes)?;
            let mut names = Vec::new();
            for name in image.repo_tags {
                names.push(Some(name.parse()?));
            }
            if names.is_empty() {
                names.push(None);
            }
            loaded.extend(names.into_iter().map(|name| Loaded { name, digest }));
        }
        Ok(loaded)
    }

    /// Also stores the signatures in the list. An archive may have only those, for an image that is already here.
    fn images_of_oci(&self, list: &[u8]) -> Result<Vec<Loaded>, Error> {
        let index: Index = serde_json::from_slice(list)
            .map_err(|error| none(format!("its {OCI_LIST} cannot be read: {error}")))?;
        let (mut loaded, mut signed) = (Vec::new(), None);
        for entry in &index.manifests {
            if let Some(image) = subject_of(entry, index.manifests[0].digest)
                && !self.has_files(entry.digest)
            {
                self.adopt_artifact(image, entry.digest)?;
                signed = Some(Loaded { name: None, digest: image });
                continue;
            }
            if let Some(blob) = entry.annotations.get(SIGNATURES).and_then(|it| it.parse().ok()) {
                self.adopt_signatures(blob)?;
            }
            loaded.push(Loaded { name: of_entry(entry), digest: entry.digest });
        }
        Ok(if loaded.is_empty() { Vec::from_iter(signed) } else { loaded })
    }

    /// Whether a manifest or an index has a layer with files. The layers of signatures are JSON. The tag does not
    /// tell them apart, since an image may be tagged `sha256-HEX`, too.
    fn has_files(&self, digest: Digest) -> bool {
        let mut layers = self.manifests(digest).flat_map(|it| it.1.layers);
        layers.any(|it| !it.media_type.ends_with("json"))
    }
}

impl Stored {
    fn descriptor(&self, media_type: &str) -> Descriptor {
        Descriptor::new(media_type, self.digest, self.size)
    }
}

impl Received {
    /// Counts a file or link that is kept with `name_bytes` of names.
    fn count(&mut self, name_bytes: usize) -> Result<(), Error> {
        (self.count, self.name_bytes) = (self.count + 1, self.name_bytes + name_bytes);
        let (files_max, names_max) =
            if Memory::current().is_limited() { TENANT_MAX } else { (FILES_MAX, NAMES_MAX) };
        if self.count > files_max {
            return Err(none(format!("it has more than {files_max} files")));
        }
        if self.name_bytes > names_max {
            let most = names_max >> 20;
            return Err(none(format!("the names of its files are over the limit of {most} MiB")));
        }
        self.memory.grow(FILE_BYTES + name_bytes).map_err(none)
    }

    fn link(&mut self, path: PathBuf, target: PathBuf) -> Result<(), Error> {
        self.count(path.capacity() + target.capacity())?;
        self.links.insert(path, target);
        Ok(())
    }

    /// The file at `path`. If `path` is a link, returns its target, but follows no further links.
    fn find(&self, path: &Path) -> Result<Stored, Error> {
        let path = clean(path);
        let target = self.links.get(&path).unwrap_or(&path);
        let stored = self.files.get(target).copied();
        stored.ok_or_else(|| none(format!("{} is not in it", plain(&path))))
    }
}
