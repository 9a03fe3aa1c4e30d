//! Sigstore's bundles. Their hints, certificates, log entries and timestamps never make a signature valid.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::error::Error;
use crate::key::{PublicKey, signer};

/// The largest bundle or payload, in bytes.
pub const SIZE_MAX: usize = 256 << 10;
/// The type of the content of an envelope.
pub(crate) const IN_TOTO: &str = "application/vnd.in-toto+json";

/// The signature in the bundle of `cosign sign-blob`, in its old or new format. Text after the bundle is ignored.
///
/// # Errors
/// When it is no such bundle, or keyless.
pub fn blob_signature(text: &[u8]) -> Result<String, Error> {
    let first = serde_json::Deserializer::from_slice(text).into_iter::<Value>().next();
    let bundle = first.and_then(Result::ok).unwrap_or_default();
    if has_certificate(&bundle) {
        return Err(Error::Keyless);
    }
    let (new, old) = (&bundle["messageSignature"]["signature"], &bundle["base64Signature"]);
    let signature = new.as_str().or(old.as_str()).map(str::to_owned);
    signature.ok_or(Error::Malformed("it is not a bundle of `cosign sign-blob`"))
}

/// The in-toto statement in a bundle's DSSE envelope, if one of `keys` has signed it.
pub(crate) fn statement(keys: &[PublicKey], bundle: &[u8]) -> Result<Vec<u8>, Error> {
    let bundle = parse(bundle)?;
    let parts = || {
        let envelope = &bundle["dsseEnvelope"];
        let [signature] = envelope["signatures"].as_array()?.as_slice() else { return None };
        let payload = STANDARD.decode(envelope["payload"].as_str()?).ok()?;
        Some((envelope["payloadType"].as_str()?, payload, signature["sig"].as_str()?))
    };
    let (kind, payload, signature) =
        parts().ok_or(Error::Malformed("it has no DSSE envelope with one signature"))?;
    match signer(keys, &signed_bytes(kind, &payload), signature) {
        Ok(_) if kind == IN_TOTO => Ok(payload),
        Ok(_) => Err(Error::OtherStatement(kind.to_owned())),
        Err(_) if has_certificate(&bundle) => Err(Error::Keyless),
        Err(error) => Err(error),
    }
}

/// The pre-authentication encoding of DSSE.
pub(crate) fn signed_bytes(kind: &str, payload: &[u8]) -> Vec<u8> {
    [format!("DSSEv1 {} {kind} {} ", kind.len(), payload.len()).as_bytes(), payload].concat()
}

pub(crate) fn parse(json: &[u8]) -> Result<Value, Error> {
    if json.len() > SIZE_MAX {
        return Err(Error::Malformed("it is too large"));
    }
    serde_json::from_slice(json).or(Err(Error::Malformed("it is not JSON")))
}

fn has_certificate(bundle: &Value) -> bool {
    let material = &bundle["verificationMaterial"];
    material["certificate"].is_object() || material["x509CertificateChain"].is_object()
}
