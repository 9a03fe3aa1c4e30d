//! Layers and archives for tests.

pub(crate) mod profiles;
pub(crate) mod registry;

use std::collections::BTreeMap;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use crate::{Digest, Images, Platform, Settings};

/// Builds a tar archive entry by entry, including names that no normal program writes.
pub(crate) struct Tar(Builder<Vec<u8>>);

impl Tar {
    pub(crate) fn new() -> Self {
        Self(Builder::new(Vec::new()))
    }

    pub(crate) fn entry(mut self, kind: EntryType, path: &str, link: &str, content: &[u8]) -> Self {
        let mut header = Self::header(kind, path, link);
        header.set_size(content.len() as u64);
        self.append(header, content);
        self
    }

    fn header(kind: EntryType, path: &str, link: &str) -> Header {
        let mut header = Header::new_gnu();
        let gnu = header.as_gnu_mut().unwrap();
        gnu.name[..path.len()].copy_from_slice(path.as_bytes());
        gnu.linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_entry_type(kind);
        header.set_mode(if kind == EntryType::Directory { 0o755 } else { 0o644 });
        header.set_mtime(1_000_000);
        header.set_size(0);
        header
    }

    fn append(&mut self, mut header: Header, content: &[u8]) {
        header.set_cksum();
        self.0.append(&header, content).unwrap();
    }

    pub(crate) fn dir(self, path: &str) -> Self {
        self.entry(EntryType::Directory, path, "", b"")
    }

    pub(crate) fn file(self, path: &str, content: &str) -> Self {
        self.entry(EntryType::Regular, path, "", content.as_bytes())
    }

    pub(crate) fn symlink(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, path, target, b"")
    }

    pub(crate) fn link(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Link, path, target, b"")
    }

    /// Adds an empty entry with a mode and an owner. Its group is `owner + 1`.
    pub(crate) fn owned(mut self, kind: EntryType, path: &str, mode: u32, owner: u64) -> Self {
        let mut header = Self::header(kind, path, "");
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner + 1);
        self.append(header, b"");
        self
    }

    /// Adds a file with `content`, but leaves the size in the file's header at 0.
    pub(crate) fn short(mut self, path: &str, content: &[u8]) -> Self {
        self.append(Self::header(EntryType::Regular, path, ""), content);
        self
    }

    /// Adds PAX records for the next entry.
    pub(crate) fn pax(mut self, records: &[(&str, &[u8])]) -> Self {
        self.0.append_pax_extensions(records.iter().copied()).unwrap();
        self
    }

    pub(crate) fn program(self, path: &str, content: &[u8]) -> Self {
        let mut this = self;
        let mut header = Self::header(EntryType::Regular, path, "");
        header.set_mode(0o755);
        header.set_size(content.len() as u64);
        this.append(header, content);
        this
    }

    pub(crate) fn bytes(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// An OCI layout: blobs by their digests, and a list of images.
#[derive(Default, Clone)]
pub(crate) struct Layout {
    pub(crate) blobs: BTreeMap<Digest, Vec<u8>>,
    pub(crate) list: Vec<Value>,
}

impl Layout {
    pub(crate) fn blob(&mut self, bytes: Vec<u8>) -> Value {
        let digest = Digest::of(&bytes);
        let descriptor = json!({"mediaType": "", "digest": digest, "size": bytes.len()});
        self.blobs.insert(digest, bytes);
        descriptor
    }

    /// Adds an image for this platform, and returns its digest. `layers` are uncompressed tar archives; they are
    /// stored with gzip.
    pub(crate) fn image(&mut self, name: &str, layers: &[Vec<u8>], config: Value) -> Digest {
        let (entry, digest) = self.manifest(&Platform::here(), layers, config);
        let mut entry = entry;
        entry["annotations"] = json!({"io.containerd.image.name": name});
        self.list.push(entry);
        digest
    }

    pub(crate) fn manifest(
        &mut self,
        platform: &Platform,
        layers: &[Vec<u8>],
        config: Value,
    ) -> (Value, Digest) {
        let diff_ids: Vec<_> = layers.iter().map(|layer| Digest::of(layer)).collect();
        let config = json!({
            "os": platform.os, "architecture": platform.architecture, "config": config,
            "rootfs": {"type": "layers", "diff_ids": diff_ids},
        });
        let config = self.blob(config.to_string().into_bytes());
        let layers: Vec<_> = layers.iter().map(|layer| self.blob(gzip(layer))).collect();
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": layers});
        let bytes = manifest.to_string().into_bytes();
        let digest = Digest::of(&bytes);
        (self.blob(bytes), digest)
    }

    pub(crate) fn tar(&self) -> Vec<u8> {
        let mut tar = Tar::new();
        for (digest, bytes) in &self.blobs {
            let path = format!("blobs/sha256/{}", digest.hex());
            tar = tar.entry(EntryType::Regular, &path, "", bytes);
        }
        let list = json!({"schemaVersion": 2, "manifests": self.list}).to_string();
        tar.file("index.json", &list).bytes()
    }
}

/// An image store in a temporary directory.
pub(crate) fn images() -> (tempfile::TempDir, Images) {
    let dir = tempfile::tempdir().unwrap();
    let images = Images::open(dir.path(), settings()).unwrap();
    (dir, images)
}

pub(crate) fn settings() -> Settings {
    Settings { reserve_bytes: 0, ..Settings::default() }
}
