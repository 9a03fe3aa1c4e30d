//! What the key of `--require-key` signs, and the check of its signatures. Keys and signatures have the formats of
//! `cosign sign-blob` and `openssl dgst -sha256 -sign`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use serde_json::json;

use super::content::{Content, Signature};
use super::inputs::{Inputs, digest};

/// The DER of a P-256 public key up to its point (RFC 5480).
const KEY_START: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const POINT_BYTES: usize = 65;

/// The key that a site requires.
#[derive(Debug, Clone)]
pub struct PublicKey(Vec<u8>);

impl From<[u8; POINT_BYTES]> for PublicKey {
    fn from(point: [u8; POINT_BYTES]) -> Self {
        Self(point.to_vec())
    }
}

impl PublicKey {
    /// Reads a key in PEM.
    ///
    /// # Errors
    /// When it is not a public key for ECDSA P-256.
    pub fn parse(pem: &str) -> Result<Self, String> {
        let point = || {
            let body = pem.split_once("-----BEGIN PUBLIC KEY-----")?.1.split_once("-----END")?.0;
            let der = STANDARD.decode(body.split_whitespace().collect::<String>()).ok()?;
            der.strip_prefix(KEY_START).filter(|it| it.len() == POINT_BYTES).map(<[u8]>::to_vec)
        };
        point().map(Self).ok_or_else(|| {
            "this is not a public key for ECDSA P-256 in PEM, like cosign.pub".into()
        })
    }

    /// Whether `signature`, which is DER in base64, is this key's for `payload`.
    pub fn has_signed(&self, payload: &str, signature: &str) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.0);
        STANDARD.decode(signature).is_ok_and(|it| key.verify(payload.as_bytes(), &it).is_ok())
    }
}

impl Content {
    /// The parts that can be left out, by the digests of their names.
    fn parts(&self) -> BTreeMap<String, serde_json::Value> {
        let Inputs { files, folders, variables } = &self.inputs;
        let kinds = [
            ("file", json!(files)),
            ("folder", json!(folders)),
            ("variable", json!(variables)),
            ("image", json!(self.images)),
            ("override", json!(self.overrides)),
        ];
        let mut parts = BTreeMap::new();
        for (kind, all) in kinds {
            for (name, part) in all.as_object().into_iter().flatten() {
                parts.insert(digest(format!("{kind} {name}").as_bytes()), part.clone());
            }
        }
        parts
    }

    /// The salted digests of all parts, including those that are left out.
    fn leaves(&self, signature: &Signature) -> BTreeMap<String, String> {
        let mut leaves = signature.withheld.clone();
        for (name, part) in self.parts() {
            let salted = json!([signature.salts.get(&name), part]).to_string();
            leaves.insert(name, digest(salted.as_bytes()));
        }
        leaves
    }

    fn payload(&self, namespace: &str, fleet: &str, signature: &Signature) -> String {
        // Without `..`, a new field does not compile until it is signed.
        let Self {
            format,
            entries,
            profiles,
            ignored,
            programs,
            exports,
            only_site,
            overrides: _,
            inputs: _,
            images: _,
            denied: _,
            signature: _,
        } = self;
        let all = json!([
            format,
            entries,
            profiles,
            ignored,
            programs,
            exports,
            only_site,
            self.leaves(signature)
        ]);
        json!([
            "swarm release 1",
            namespace,
            fleet,
            signature.number,
            digest(all.to_string().as_bytes())
        ])
        .to_string()
    }

    /// Signs the content as the release `number` of a fleet. `seed` must be random.
    ///
    /// # Errors
    /// Those of `sign`, which returns the signature of a payload.
    pub fn sign(
        &mut self,
        (namespace, fleet, number): (&str, &str, u64),
        seed: u128,
        sign: &dyn Fn(&str) -> Result<String, String>,
    ) -> Result<(), String> {
        let salted = |name: String| {
            let salt = digest(format!("{name} {seed}").as_bytes())[..32].to_owned();
            (name, salt)
        };
        let salts = self.parts().into_keys().map(salted).collect();
        let signature = Signature { number, salts, ..Signature::default() };
        let value = sign(&self.payload(namespace, fleet, &signature))?;
        self.signature = Some(Signature { value, ..signature });
        Ok(())
    }

    /// Checks the signature, and returns the number that was signed.
    ///
    /// # Errors
    /// When `key` has not signed this content for this fleet.
    pub fn verify(&self, key: &PublicKey, namespace: &str, fleet: &str) -> Result<u64, String> {
        let signature = self
            .signature
            .as_ref()
            .ok_or("the site requires a signature: repeat the command with --key")?;
        if !key.has_signed(&self.payload(namespace, fleet, signature), &signature.value) {
            return Err(
                "the release was altered, or signed with another key than the site requires"
                    .to_owned(),
            );
        }
        Ok(signature.number)
    }

    /// Notes in the signature which parts of `whole` this content lacks.
    pub(super) fn withhold(&mut self, whole: &Self) {
        let Some(mut signature) = self.signature.take() else { return };
        let parts = self.parts();
        signature.withheld = whole.leaves(&signature);
        signature.withheld.retain(|name, _| !parts.contains_key(name));
        signature.salts.retain(|name, _| parts.contains_key(name));
        self.signature = Some(signature);
    }

    /// Whether a part like `file .env` was signed and then left out. Rendering without it would change the result.
    pub(super) fn withholds(&self, part: &str) -> bool {
        self.signature.as_ref().is_some_and(|it| it.withheld.contains_key(&digest(part.as_bytes())))
    }
}
