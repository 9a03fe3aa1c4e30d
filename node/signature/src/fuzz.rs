//! The decoders of this crate, for the fuzz driver. The samples in `cosign/` were made by cosign 3.0.

use crate::key::{PrivateKey, PublicKey};
use crate::program::{Statement, Trailer};
use crate::{bundle, image};

pub(crate) const KEY: &str = include_str!("../cosign/cosign.pub");
pub(crate) const BUNDLE: &str = include_str!("../cosign/bundle.json");
pub(crate) const PAYLOAD: &str = include_str!("../cosign/payload.json");
/// Signatures of `hello`.
pub(crate) const BLOBS: [&str; 2] =
    [include_str!("../cosign/blob.json"), include_str!("../cosign/blob-old.json")];
/// One key that signs nothing, in both forms that OpenSSL writes.
const PRIVATE_KEYS: [&str; 2] =
    [include_str!("../openssl/pkcs8.pem"), include_str!("../openssl/sec1.pem")];
/// The image that the samples sign.
pub(crate) const DIGEST: &str =
    "sha256:1946ea132603a0d55b230fdce4652521df9347ff23aaafeeecd712002197f183";

/// A name, a decoder that returns whether its input is valid, and valid inputs.
pub type Target = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The parsers of signed content are targets of their own, since a mutation does not pass a signature.
pub const TARGETS: [Target; 8] = [
    ("signature.key", key, || vec![KEY.into()]),
    ("signature.private-key", private_key, || PRIVATE_KEYS.map(Vec::from).into()),
    ("signature.bundle", envelope, || vec![BUNDLE.into()]),
    ("signature.blob", |it| bundle::blob_signature(it).is_ok(), || BLOBS.map(Vec::from).into()),
    ("signature.payload", |it| image::check_payload(DIGEST, it).is_ok(), || vec![PAYLOAD.into()]),
    (
        "signature.in-toto",
        |it| image::check_statement(DIGEST, it).is_ok(),
        || bundle::statement(&keys(), BUNDLE.as_bytes()).into_iter().collect(),
    ),
    (
        "signature.statement",
        |it| Statement::parse(it).is_ok_and(|it| it.may_replace("1.0.0")),
        || {
            let (version, next_key) = ("1.2.3-rc.1".to_owned(), keys().pop());
            vec![Statement { version, next_key, ..Statement::default() }.payload().into()]
        },
    ),
    ("signature.trailer", trailer, || vec!["program\n#swarm-signature e30= MEQC\n".into()]),
];

pub(crate) fn keys() -> Vec<PublicKey> {
    PublicKey::parse(KEY).into_iter().collect()
}

fn key(bytes: &[u8]) -> bool {
    let key = PublicKey::parse(&String::from_utf8_lossy(bytes));
    key.map(|it| assert_eq!(PublicKey::parse(&it.to_pem()), Ok(it))).is_ok()
}

fn private_key(bytes: &[u8]) -> bool {
    let Ok(key) = PrivateKey::parse(&String::from_utf8_lossy(bytes)) else { return false };
    assert!(key.public().has_signed(bytes, &key.sign(bytes)));
    true
}

fn envelope(bytes: &[u8]) -> bool {
    let Ok(statement) = bundle::statement(&keys(), bytes) else { return false };
    assert_eq!(image::check_statement(DIGEST, &statement), Ok(()));
    true
}

fn trailer(bytes: &[u8]) -> bool {
    let Some((trailer, length)) = Trailer::find(bytes) else { return false };
    assert_eq!(trailer.to_string().as_bytes(), &bytes[bytes.len() - length..]);
    true
}
