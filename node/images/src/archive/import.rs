//! Creates an image from an archive of files, such as the output of `docker export`.

use std::io::{self, Read, Write as _};

use swarm_file::archive::Members;

use crate::config::{ConfigFile, RootFs};
use crate::digest::Hasher;
use crate::layer::{inflate, media_suffix};
use crate::manifest::{Descriptor, Manifest, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST};
use crate::store::{BlobWriter, Way};
use crate::{Digest, Error, ImageConfig, Images, Reference};

/// A reader that stores the data passing through it.
struct StoringReader<'a, 'b, R> {
    input: R,
    writer: &'a mut BlobWriter<'b>,
}

impl<R: Read> Read for StoringReader<'_, '_, R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(part)?;
        self.writer.write_all(&part[..count])?;
        Ok(count)
    }
}

/// A reader that computes the digest of the data passing through it.
struct Hashed<R> {
    input: R,
    hasher: Hasher,
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(part)?;
        self.hasher.update(&part[..count]);
        Ok(count)
    }
}

impl Images {
    /// Creates an image for this node's platform from the files in `archive`, which may be compressed. The image
    /// has no date, so the same archive gives the same image on all nodes.
    ///
    /// # Errors
    /// When `archive` is not a valid archive, or the disk fails. No image is created in that case.
    pub fn import(
        &self,
        archive: impl Read + Send,
        name: &Reference,
        config: ImageConfig,
    ) -> Result<Digest, Error> {
        self.import_at(archive, name, config, None)
    }

    /// Like [`Images::import`], but gives the image the creation date `created`, in RFC 3339 format.
    ///
    /// # Errors
    /// The same as for [`Images::import`].
    pub fn import_at(
        &self,
        archive: impl Read + Send,
        name: &Reference,
        config: ImageConfig,
        created: Option<String>,
    ) -> Result<Digest, Error> {
        self.need_writes("import an image")?;
        let (_memory, mut lease) = (self.memory().enter(), self.lease());
        let mut writer = self.blobs().writer()?;
        let mut kept = StoringReader { input: archive, writer: &mut writer };
        let read = digest_of(&mut kept);
        // Any data after the end of the archive is also part of the blob, so read it too.
        let read = read.and_then(|found| io::copy(&mut kept, &mut io::sink()).map(|_rest| found));
        let diff_id = read.map_err(|why| match why.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Error::io("write", &writer.path)(why)
            }
            _other => Error::Damaged { what: "the archive".to_owned(), why },
        })?;
        let (layer, size) = writer.finish("layer", None)?;
        lease.add(layer);
        let rootfs = RootFs { kind: "layers".to_owned(), diff_ids: vec![diff_id] };
        let platform = self.settings().platform.clone();
        let config = ConfigFile { created, platform, config, rootfs };
        let layer_type = self.layer_media_type(layer)?;
        let mut document = |kind: &str, bytes: &[u8]| {
            lease.add(Digest::of(bytes));
            let digest = self.blobs().put(bytes)?;
            Ok::<_, Error>(Descriptor::new(kind, digest, bytes.len() as u64))
        };
        let config = serde_json::to_vec(&config).expect("serializes to JSON");
        let manifest = Manifest {
            schema_version: 2,
            media_type: Some(OCI_MANIFEST.to_owned()),
            config: document(OCI_CONFIG, &config)?,
            layers: vec![Descriptor::new(&layer_type, layer, size)],
        };
        let manifest = serde_json::to_vec(&manifest).expect("serializes to JSON");
        let digest = document(OCI_MANIFEST, &manifest)?.digest;
        self.blobs().sync()?;
        self.names().add(&[(Some(name.clone()), digest)], Way::Loaded(self.by_user()))?;
        Ok(digest)
    }

    /// The media type of the stored layer `digest`, according to its first bytes.
    pub(super) fn layer_media_type(&self, digest: Digest) -> Result<String, Error> {
        let (blob, path) = (self.blobs().reader("layer", digest)?, self.blobs().path(digest));
        let suffix = media_suffix(blob).map_err(Error::io("read", &path))?;
        Ok(format!("{OCI_LAYER}{suffix}"))
    }
}

/// The digest of the archive in `input` after decompression; an error if `input` is not a complete archive, or
/// has no files.
fn digest_of(input: impl Read + Send) -> io::Result<Digest> {
    let mut members = Members::new(Hashed { input: inflate(input)?, hasher: Hasher::new() });
    let mut count = 0;
    while members.advance()?.is_some() {
        count += 1;
    }
    if count == 0 {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it has no files"));
    }
    let mut rest = members.into_inner();
    // A complete tar archive has at least one closing block left at this point.
    if io::copy(&mut rest, &mut io::sink())? == 0 {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it is truncated"));
    }
    Ok(rest.hasher.finish())
}
