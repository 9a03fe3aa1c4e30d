//! A signed file: a line that names its kind and format, the SHA-256 of the rest, an Ed25519 signature, and JSON.
//! The digest tells a damaged file from one that somebody else has signed.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_images::Digest;
use swarm_link::ClusterKey;
use swarm_model::public_key::PublicKey;

use crate::error::Error;

/// The most bytes of an index.
pub const FILE_BYTES_MAX: usize = 64 << 20;
const FORMAT: &[u8] = b"1\n";

/// Signs `body` as a file of this kind.
pub(super) fn write<T: Serialize>(kind: &str, key: &ClusterKey, body: &T) -> Vec<u8> {
    let body = serde_json::to_vec(body).expect("all keys are texts");
    let signed = [key.sign(kind, &body), body].concat();
    [head(kind).as_bytes(), FORMAT, Digest::of(&signed).as_bytes(), &signed].concat()
}

/// How all formats of a kind begin.
pub(super) fn head(kind: &str) -> String {
    format!("swarm {kind} ")
}

/// An intact file whose signature is not verified yet.
pub(super) struct Envelope<'a> {
    kind: &'static str,
    signature: &'a [u8; 64],
    body: &'a [u8],
}

impl<'a> Envelope<'a> {
    pub(super) fn read(kind: &'static str, file: &'a [u8]) -> Result<Self, Error> {
        let rest = file.strip_prefix(head(kind).as_bytes()).unwrap_or_default();
        if matches!(rest, [b'2'..=b'9', b'\n', ..]) {
            return Err(too_new(kind));
        }
        let parts = rest.strip_prefix(FORMAT).and_then(<[u8]>::split_first_chunk::<32>);
        let intact = parts.filter(|(digest, signed)| Digest::of(signed).as_bytes() == *digest);
        let (signature, body) =
            intact.and_then(|it| it.1.split_first_chunk()).ok_or_else(|| {
                Error::Invalid(format!("the {kind} is damaged or was altered: write it again"))
            })?;
        Ok(Self { kind, signature, body })
    }

    pub(super) fn is_signed_by(&self, key: &PublicKey) -> bool {
        swarm_link::verify(key, self.kind, self.body, self.signature)
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(self.body).map_err(|_unknown| too_new(self.kind))
    }
}

pub(super) fn too_new(kind: &str) -> Error {
    let version = env!("CARGO_PKG_VERSION");
    Error::Invalid(format!("swarm {version} is too old to read this {kind}: upgrade it"))
}
