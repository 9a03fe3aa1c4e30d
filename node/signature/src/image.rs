//! The two formats of `cosign sign`. A digest is `sha256:HEX`. As in cosign, the image's name is not checked, so a
//! signature stays valid in a mirror.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

pub use crate::bundle::SIZE_MAX;
use crate::bundle::{self, IN_TOTO};
use crate::error::Error;
use crate::key::{PrivateKey, PublicKey, signer};

/// The media type of a layer under the tag `sha256-HEX.sig`.
pub const PAYLOAD_TYPE: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
/// The annotation of such a layer with its signature.
pub const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
/// The annotation of such a layer if it is keyless.
pub const CERTIFICATE_ANNOTATION: &str = "dev.sigstore.cosign/certificate";
/// The media type of a layer that is a bundle.
pub const BUNDLE_TYPE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

const SIMPLE_SIGNING: &str = "cosign container image signature";
const PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

/// Checks a signature of the old format.
///
/// # Errors
/// Unless one of `keys` has signed the image `digest`.
pub fn verify_payload(
    keys: &[PublicKey],
    digest: &str,
    payload: &[u8],
    signature: &str,
) -> Result<(), Error> {
    signer(keys, payload, signature)?;
    check_payload(digest, payload)
}

/// Checks a bundle.
///
/// # Errors
/// Unless one of `keys` has signed the image `digest`. An attestation is not a signature.
pub fn verify_bundle(keys: &[PublicKey], digest: &str, bundle: &[u8]) -> Result<(), Error> {
    check_statement(digest, &bundle::statement(keys, bundle)?)
}

pub(crate) fn check_payload(digest: &str, payload: &[u8]) -> Result<(), Error> {
    let payload = bundle::parse(payload)?;
    check_type(&payload["critical"]["type"], SIMPLE_SIGNING)?;
    let signed = payload["critical"]["image"]["docker-manifest-digest"].as_str();
    check_digest(digest, signed.map(str::to_owned).as_slice())
}

pub(crate) fn check_statement(digest: &str, statement: &[u8]) -> Result<(), Error> {
    let statement = bundle::parse(statement)?;
    check_type(&statement["predicateType"], PREDICATE)?;
    let subjects = statement["subject"].as_array().into_iter().flatten();
    let signed = subjects.filter_map(|it| it["digest"]["sha256"].as_str());
    check_digest(digest, &signed.map(|hex| format!("sha256:{hex}")).collect::<Vec<_>>())
}

pub(crate) fn check_type(found: &Value, expected: &str) -> Result<(), Error> {
    let found = found.as_str().unwrap_or_default();
    if found == expected { Ok(()) } else { Err(Error::OtherStatement(found.to_owned())) }
}

pub(crate) fn check_digest(digest: &str, signed: &[String]) -> Result<(), Error> {
    match signed.first() {
        None => Err(Error::Malformed("it names no digest")),
        Some(_) if signed.iter().any(|it| it == digest) => Ok(()),
        Some(other) => Err(Error::OtherDigest(other.clone())),
    }
}

/// A payload of the old format and its signature, for tests.
pub fn sign_payload(key: &PrivateKey, digest: &str) -> (Vec<u8>, String) {
    let critical = json!({"image": {"docker-manifest-digest": digest}, "type": SIMPLE_SIGNING});
    let payload = json!({"critical": critical}).to_string().into_bytes();
    let signature = key.sign(&payload);
    (payload, signature)
}

/// A bundle, for tests.
pub fn sign_bundle(key: &PrivateKey, digest: &str) -> Vec<u8> {
    let subject = json!([{"digest": {"sha256": digest.strip_prefix("sha256:")}}]);
    let statement = json!({"subject": subject, "predicateType": PREDICATE}).to_string();
    let envelope = json!({
        "payload": STANDARD.encode(&statement),
        "payloadType": IN_TOTO,
        "signatures": [{"sig": key.sign(&bundle::signed_bytes(IN_TOTO, statement.as_bytes()))}],
    });
    json!({"mediaType": BUNDLE_TYPE, "dsseEnvelope": envelope}).to_string().into_bytes()
}
