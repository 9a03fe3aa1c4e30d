//! The names of images in an archive, and the targets of its links.

use std::path::{Component, Path, PathBuf};

use crate::manifest::Descriptor;
use crate::signatures::signed_by_tag;
use crate::{Digest, Reference};

/// The annotation in which containerd and Docker store the complete name.
pub(super) const CONTAINERD: &str = "io.containerd.image.name";
/// The annotation that holds either a tag or a complete name, depending on the program that wrote the archive.
pub(super) const OCI: &str = "org.opencontainers.image.ref.name";
/// The annotation with the digest of the blob that has the signatures of an image.
pub(super) const SIGNATURES: &str = "swarm.signatures";

/// The image that an entry of `index.json` is about, if cosign has made the entry. `cosign save` names no image,
/// and lists it `first`.
pub(super) fn subject_of(entry: &Descriptor, first: Digest) -> Option<Digest> {
    match entry.annotations.get("kind").map(String::as_str) {
        Some("dev.cosignproject.cosign/sigs" | "dev.cosignproject.cosign/atts") => Some(first),
        _ => signed_by_tag(entry.annotations.get(OCI)?.rsplit(':').next()?),
    }
}

/// The name of an entry of `index.json`, if it is a valid image name.
pub(super) fn of_entry(entry: &Descriptor) -> Option<Reference> {
    let named = entry.annotations.get(CONTAINERD);
    // A bare "latest" is only a tag: the image has no name.
    let named = named.or_else(|| entry.annotations.get(OCI).filter(|name| *name != "latest"));
    named.and_then(|name| name.parse().ok())
}

/// Removes `.` and `..` from a path in an archive, so that the path cannot escape from the archive.
pub(super) fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => {
                clean.pop();
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}
