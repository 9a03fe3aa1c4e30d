//! The documents of an image: an index lists one manifest per platform, a manifest lists a configuration and the
//! layers. The formats of OCI and Docker differ only in their media types.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use swarm_model::ordering::OrderBy as _;

use crate::{Digest, Platform};

/// Size limit of a document.
pub(crate) const DOCUMENT_MAX: u64 = 4 << 20;
/// Limit of the memory that the values of a parsed document take, besides their texts.
const STRUCTURE_MAX: usize = 12 << 20;

pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub(crate) const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
pub(crate) const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// A reference to a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<Platform>,
    #[serde(default, deserialize_with = "absent", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) annotations: BTreeMap<String, String>,
}

impl Descriptor {
    pub(crate) fn new(media_type: &str, digest: Digest, size: u64) -> Self {
        let (media_type, platform, annotations) = (media_type.to_owned(), None, BTreeMap::new());
        Self { media_type, digest, size, platform, annotations }
    }
}

/// Images for several platforms under one digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Index {
    pub(crate) schema_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) media_type: Option<String>,
    pub(crate) manifests: Vec<Descriptor>,
}

/// The image for one platform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) schema_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) media_type: Option<String>,
    pub(crate) config: Descriptor,
    pub(crate) layers: Vec<Descriptor>,
}

/// A manifest or an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Document {
    Index(Index),
    Manifest(Manifest),
}

/// Deserializes `null` as the default value. Together with `#[serde(default)]`, a field may be missing or `null`.
pub(crate) fn absent<'de, T, D>(from: D) -> Result<T, D::Error>
where
    T: Default + Deserialize<'de>,
    D: Deserializer<'de>,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// About the memory that `json` takes when it is parsed: its text, 96 bytes for a value, and 640 more for a map
/// that is not empty.
pub fn weight(json: &[u8]) -> usize {
    let (mut weight, mut is_text, mut bytes) = (json.len(), false, json.iter());
    while let Some(byte) = bytes.next() {
        match (byte, is_text) {
            (b'"', _) => is_text = !is_text,
            (b'\\', true) => _ = bytes.next(),
            (b',' | b'[', false) => weight = weight.saturating_add(96),
            (b'{', false) if bytes.as_slice().starts_with(b"}") => {}
            (b'{', false) => weight = weight.saturating_add(96 + 640),
            _ => {}
        }
    }
    weight
}

/// Refuses a document with too many values, before it is parsed. The error is a message for the user.
pub(crate) fn check_weight(json: &[u8]) -> Result<(), String> {
    if weight(json) - json.len() > STRUCTURE_MAX {
        let most = STRUCTURE_MAX >> 20;
        return Err(format!("its values take more memory than the limit of {most} MiB"));
    }
    Ok(())
}

impl Document {
    /// Parses a document; the error is a message for the user.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, String> {
        check_weight(bytes)?;
        let fields: BTreeMap<String, serde_json::Value> = serde_json::from_slice(bytes)
            .map_err(|error| format!("it is not a JSON object: {error}"))?;
        let has = |name: &str| fields.contains_key(name);
        // Refuse a document that is both an index and a manifest, because two programs could interpret such a
        // document as different images.
        match (has("manifests"), has("layers") || has("config")) {
            (true, true) => Err("it is both an index and a manifest".to_owned()),
            (true, false) => {
                serde_json::from_slice(bytes).map(Self::Index).map_err(|e| e.to_string())
            }
            (false, true) => {
                serde_json::from_slice(bytes).map(Self::Manifest).map_err(|e| e.to_string())
            }
            (false, false) if has("fsLayers") => {
                Err("it has Docker's format of 2015 (schema 1): push the image again with a newer \
                    program"
                    .to_owned())
            }
            (false, false) => Err("it has neither manifests nor layers".to_owned()),
        }
    }

    /// All blobs that the document references.
    pub(crate) fn children(&self) -> impl Iterator<Item = &Descriptor> {
        let (one, many) = match self {
            Self::Index(index) => (None, &index.manifests),
            Self::Manifest(manifest) => (Some(&manifest.config), &manifest.layers),
        };
        one.into_iter().chain(many)
    }
}

impl Index {
    /// The manifests that are suitable for `platform`, the best one first. A manifest that names no platform is
    /// included too, because it may be suitable. 32-bit manifests suit a 64-bit platform only if no other does.
    pub(crate) fn suiting(&self, platform: &Platform) -> Vec<&Descriptor> {
        let rank =
            |it: &Descriptor| it.platform.as_ref().map_or(Some(0), |its| platform.suits(its));
        let mut suiting: Vec<_> =
            self.manifests.iter().filter_map(|it| rank(it).map(|rank| (rank, it))).collect();
        if suiting.is_empty() {
            return platform.fallback().map(|other| self.suiting(&other)).unwrap_or_default();
        }
        // The sort is stable: equally suitable manifests keep their order.
        suiting.order_by_key(|(rank, _)| std::cmp::Reverse(*rank));
        suiting.into_iter().map(|(_, it)| it).collect()
    }

    /// The platforms of the index. Attestations are left out, because they are not images.
    pub(crate) fn platforms(&self) -> Vec<Platform> {
        let known = |platform: &&Platform| platform.os != "unknown";
        self.manifests.iter().filter_map(|it| it.platform.as_ref()).filter(known).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(platform: &str, fill: char) -> String {
        let (os, architecture) = platform.split_once('/').unwrap();
        let digest = fill.to_string().repeat(64);
        format!(
            r#"{{"mediaType":"{OCI_MANIFEST}","digest":"sha256:{digest}","size":7,"annotations":null,
            "platform":{{"os":"{os}","architecture":"{architecture}"}}}}"#
        )
    }

    #[test]
    fn the_manifest_for_this_machine_is_chosen_and_never_an_attestation() {
        let entries =
            [entry("unknown/unknown", 'a'), entry("linux/arm64", 'b'), entry("linux/amd64", 'c')];
        let text = format!(r#"{{"schemaVersion":2,"manifests":[{}]}}"#, entries.join(","));
        let Document::Index(index) = Document::read(text.as_bytes()).unwrap() else {
            panic!("the document is not an index")
        };
        let chosen = index.suiting(&"linux/amd64".parse().unwrap());
        assert_eq!(chosen.len(), 1);
        assert_eq!(chosen[0].digest.hex(), "c".repeat(64));
        assert!(index.suiting(&"linux/riscv64".parse().unwrap()).is_empty());
        assert_eq!(index.platforms().len(), 2);
    }

    #[test]
    fn a_32_bit_manifest_is_chosen_only_without_a_64_bit_one() {
        let chosen = |entries: &[String]| {
            let text = format!(r#"{{"schemaVersion":2,"manifests":[{}]}}"#, entries.join(","));
            let Document::Index(index) = Document::read(text.as_bytes()).unwrap() else {
                panic!("the document is not an index")
            };
            let suiting = index.suiting(&"linux/amd64".parse().unwrap());
            assert_eq!(suiting.len(), 1);
            suiting[0].platform.clone().unwrap().architecture
        };
        assert_eq!(chosen(&[entry("linux/386", 'a'), entry("linux/amd64", 'b')]), "amd64");
        assert_eq!(chosen(&[entry("linux/386", 'a'), entry("linux/arm64", 'b')]), "386");
    }

    #[test]
    fn an_image_may_expose_all_ports() {
        let ports =
            |value: &str| Vec::from_iter((1..=u16::MAX).map(|it| format!(r#""{it}/udp":{value}"#)));
        for (value, fits) in [("{}", true), (r#"{"a":0}"#, false)] {
            let text = format!("{{{}}}", ports(value).join(","));
            assert_eq!(check_weight(text.as_bytes()).is_ok(), fits);
        }
    }

    #[test]
    fn a_document_is_either_an_index_or_a_manifest() {
        for (text, word) in [
            ("[]", "not a JSON object"),
            ("{}", "neither"),
            (r#"{"manifests":[],"layers":[]}"#, "both an index and a manifest"),
            (r#"{"schemaVersion":1,"fsLayers":[]}"#, "schema 1"),
            (r#"{"schemaVersion":2,"layers":[]}"#, "config"),
        ] {
            let error = Document::read(text.as_bytes()).unwrap_err();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
