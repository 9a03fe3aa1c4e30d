//! Reads the manifests and indexes in which cosign lists signatures. Does no I/O.

use std::collections::BTreeMap;

use serde::Deserialize;
use swarm_signature::image::{BUNDLE_TYPE, PAYLOAD_TYPE};

use super::set::{Format, Signature};
use crate::Digest;
use crate::manifest::{Descriptor, absent};

/// The annotation that says what a bundle states, and its value for a signature.
pub(super) const PREDICATE: (&str, &str) =
    ("dev.sigstore.bundle.predicateType", "https://sigstore.dev/cosign/sign/v1");
/// Only this many entries of a list are read, from its end, where cosign appends.
pub(super) const ENTRIES_MAX: usize = 100;
/// Size limit of a signature. Larger bundles are attestations.
pub(super) const CONTENT_MAX: u64 = 64 << 10;

/// The tag under which cosign stores the signatures of `image`. For bundles, it replaces the referrers API.
pub(super) fn tag_for(image: Digest, format: Format) -> String {
    format!("sha256-{}{}", image.hex(), if format == Format::Payload { ".sig" } else { "" })
}

/// The image whose signatures have this tag.
pub(crate) fn signed_by_tag(tag: &str) -> Option<Digest> {
    Digest::from_hex(tag.strip_suffix(".sig").unwrap_or(tag).strip_prefix("sha256-")?)
}

/// A manifest or an index. `artifactType` is ignored, because cosign's own index has a wrong one.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Artifact {
    #[serde(deserialize_with = "absent")]
    manifests: Vec<Descriptor>,
    #[serde(deserialize_with = "absent")]
    layers: Vec<Descriptor>,
    #[serde(deserialize_with = "absent")]
    annotations: BTreeMap<String, String>,
}

fn is_attestation(annotations: &BTreeMap<String, String>) -> bool {
    annotations.get(PREDICATE.0).is_some_and(|it| it != PREDICATE.1)
}

impl Artifact {
    /// Any other document lists nothing.
    pub(super) fn read(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    /// The manifests of an index that may have signatures.
    pub(super) fn manifests(&self) -> Vec<Digest> {
        let entries = self.manifests.iter().rev().filter(|it| !is_attestation(&it.annotations));
        entries.map(|it| it.digest).take(ENTRIES_MAX).collect()
    }

    /// The signatures of a manifest, each with the blob that has its missing content.
    pub(super) fn signatures(self) -> Vec<(Digest, Signature)> {
        let read = |layer: Descriptor| {
            let format = match layer.media_type.as_str() {
                PAYLOAD_TYPE => Format::Payload,
                BUNDLE_TYPE => Format::Bundle,
                _ => return None,
            };
            let one =
                Signature { format, content: Vec::new().into(), annotations: layer.annotations };
            (layer.size <= CONTENT_MAX).then_some((layer.digest, one))
        };
        if is_attestation(&self.annotations) {
            return Vec::new();
        }
        self.layers.into_iter().rev().filter_map(read).take(ENTRIES_MAX).collect()
    }
}
