//! The decoders of this module, for the fuzz driver; see [`swarm_model::fuzz`].

use serde_json::json;
use swarm_model::fuzz::Target;
use swarm_signature::image::{BUNDLE_TYPE, PAYLOAD_TYPE};

use super::artifact::{Artifact, signed_by_tag, tag_for};
use super::rules::image_pattern;
use super::set::{Format, SignatureSet};
use crate::Digest;
use crate::registry::next_query;

/// The decoders for lists of signatures, for their tags and pages, and for the patterns of rules.
pub const FUZZ_TARGETS: &[Target] = &[
    Target::new("images.signature-list", list, || vec![sample("layers"), sample("manifests")]),
    Target::new("images.signature-set", set, || {
        let listed = Artifact::read(&sample("layers")).signatures();
        vec![
            SignatureSet::of(Digest::of(b""), listed.into_iter().map(|it| it.1).collect()).encode(),
        ]
    }),
    Target::new("images.signature-tag", tag, || {
        [Format::Payload, Format::Bundle].map(|it| tag_for(Digest::of(b""), it).into()).to_vec()
    }),
    Target::new("images.referrers-link", link, || vec![b"</v2/a?n=1&last=b>; rel=next".to_vec()]),
    Target::new("images.pattern", pattern, || {
        ["*", "app", "shop/web-*", "registry.example:5000/shop/*"].map(Vec::from).to_vec()
    }),
];

fn sample(field: &str) -> Vec<u8> {
    let entries = [PAYLOAD_TYPE, BUNDLE_TYPE]
        .map(|it| json!({"mediaType": it, "digest": Digest::of(b""), "size": 9, "annotations": {"a": "b"}}));
    json!({ field: entries }).to_string().into_bytes()
}

fn list(bytes: &[u8]) -> bool {
    let list = Artifact::read(bytes);
    list.manifests().len() + list.signatures().len() > 0
}

fn set(bytes: &[u8]) -> bool {
    let Some(SignatureSet { image, signatures }) = SignatureSet::decode(bytes) else {
        return false;
    };
    assert!(signatures.iter().all(|it| it.verify(&[], image).is_err()), "valid without a key");
    let stored = SignatureSet::of(image, signatures);
    assert_eq!(SignatureSet::decode(&stored.encode()), Some(stored));
    true
}

fn tag(bytes: &[u8]) -> bool {
    let tag = String::from_utf8_lossy(bytes);
    signed_by_tag(&tag).map(|it| assert!(tag.starts_with(&tag_for(it, Format::Bundle)))).is_some()
}

fn link(bytes: &[u8]) -> bool {
    next_query(&String::from_utf8_lossy(bytes)).map(|it| assert!(it.starts_with('?'))).is_some()
}

fn pattern(bytes: &[u8]) -> bool {
    let Ok(stored) = image_pattern(&String::from_utf8_lossy(bytes)) else { return false };
    assert_eq!(image_pattern(&stored).as_ref(), Ok(&stored));
    true
}
