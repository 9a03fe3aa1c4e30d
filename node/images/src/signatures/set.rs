//! All signatures of one image as one document. Nodes store and exchange them in this form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::config::Data;
use swarm_signature::image::{
    CERTIFICATE_ANNOTATION, SIGNATURE_ANNOTATION, verify_bundle, verify_payload,
};
use swarm_signature::{Error, PublicKey};

use crate::Digest;

/// Size limit of the document with the signatures of an image.
pub const SIGNATURES_BYTES_MAX: usize = 256 << 10;
/// Maximum number of signatures in the document.
const COUNT_MAX: usize = 32;

/// The formats of cosign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Format {
    /// A "simple signing" payload, whose signature is an annotation.
    Payload,
    /// A sigstore bundle with a DSSE envelope.
    Bundle,
}

/// One signature, as cosign has made it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Signature {
    pub(super) format: Format,
    pub(super) content: Data,
    /// The annotations of its layer.
    pub(super) annotations: BTreeMap<String, String>,
}

impl Signature {
    /// Checks that one of `keys` has signed `image`.
    pub(super) fn verify(&self, keys: &[PublicKey], image: Digest) -> Result<(), Error> {
        let (image, content) = (image.to_string(), self.content.as_slice());
        if self.format == Format::Bundle {
            return verify_bundle(keys, &image, content);
        }
        let note = |name: &str| self.annotations.get(name).map_or("", String::as_str);
        match verify_payload(keys, &image, content, note(SIGNATURE_ANNOTATION)) {
            Err(Error::Untrusted) if !note(CERTIFICATE_ANNOTATION).is_empty() => {
                Err(Error::Keyless)
            }
            verdict => verdict,
        }
    }
}

/// The document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SignatureSet {
    pub(super) image: Digest,
    pub(super) signatures: Vec<Signature>,
}

impl SignatureSet {
    /// The first of `candidates` that fit, each once.
    pub(super) fn of(image: Digest, candidates: Vec<Signature>) -> Self {
        let mut set = Self { image, signatures: Vec::new() };
        let mut room = SIGNATURES_BYTES_MAX - set.encode().len();
        for one in candidates {
            let size = serde_json::to_vec(&one).expect("serializes to JSON").len() + 1;
            if size <= room && set.signatures.len() < COUNT_MAX && !set.signatures.contains(&one) {
                room -= size;
                set.signatures.push(one);
            }
        }
        set
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = (bytes.len() <= SIGNATURES_BYTES_MAX).then_some(bytes)?;
        serde_json::from_slice::<Self>(bytes).ok().filter(|it| it.signatures.len() <= COUNT_MAX)
    }

    /// The signatures in `bytes`, if that is a document about `image`.
    pub(super) fn read(image: Digest, bytes: &[u8]) -> Vec<Signature> {
        Self::decode(bytes)
            .filter(|it| it.image == image)
            .map(|it| it.signatures)
            .unwrap_or_default()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("serializes to JSON")
    }
}
