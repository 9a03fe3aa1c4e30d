//! Signatures of the real cosign, and those of programs.

use crate::fuzz::{BLOBS, BUNDLE, DIGEST, KEY, PAYLOAD, TARGETS, keys};
use crate::program::{Statement, Trailer};
use crate::{Error, PrivateKey, PublicKey, bundle, image};

const SIGNATURE: &str = "MEQCIET5N2NnExvLLJJNEXKlZWenA8TcXzscC+7bHneXalB8AiAanpMuRBJCBZHJOhGNA43XvLCsulSe7wk62m+VQUJVvQ==";

#[test]
fn both_formats_hold_only_for_their_key_and_digest() {
    let check = |keys: &[PublicKey], digest, expect| {
        assert_eq!(image::verify_bundle(keys, digest, BUNDLE.as_bytes()), expect);
        assert_eq!(image::verify_payload(keys, digest, PAYLOAD.as_bytes(), SIGNATURE), expect);
    };
    let both = [PrivateKey::generate().public(), keys().remove(0)];
    check(&both, DIGEST, Ok(()));
    check(&both, "sha256:19", Err(Error::OtherDigest(DIGEST.to_owned())));
    check(&both[..1], DIGEST, Err(Error::Untrusted));
    check(&[], DIGEST, Err(Error::Untrusted));
}

#[test]
fn attestations_and_altered_or_keyless_bundles_are_refused() {
    let refusal = |text: &str| image::verify_bundle(&keys(), DIGEST, text.as_bytes()).unwrap_err();
    let scan = Error::OtherStatement("https://example.com/scan".to_owned());
    assert_eq!(refusal(include_str!("../cosign/attestation.json")), scan);
    assert_eq!(refusal(&BUNDLE.replace("in-toto", "in-tata")), Error::Untrusted);
    let altered = BUNDLE.replace("eyJf", "eyJg");
    assert_eq!(refusal(&altered), Error::Untrusted);
    assert_eq!(refusal(&altered.replace("publicKey", "certificate")), Error::Keyless);
    assert!(matches!(refusal(BLOBS[0]), Error::Malformed(_)));
}

#[test]
fn keys_and_signatures_of_blobs_are_read() {
    let key = PublicKey::parse(&KEY.replace('\n', "\r\n")).unwrap();
    assert_eq!((key.to_pem().as_str(), key.fingerprint().as_str()), (KEY, "ec87625da7dd"));
    for blob in BLOBS {
        let signature = bundle::blob_signature(format!("{blob}MEUC\n").as_bytes()).unwrap();
        assert!(key.has_signed(b"hello", &signature) && !key.has_signed(b"hell", &signature));
    }
    for (name, feed, samples) in TARGETS {
        assert!(feed(&samples()[0]), "{name}");
    }
}

#[test]
fn the_signature_of_an_image_is_none_of_a_program_nor_the_reverse() {
    let key = PrivateKey::generate();
    let keys = [key.public()];
    let statement = Statement { digests: vec![DIGEST.to_owned()], ..Statement::default() };
    let payload = statement.payload().into_bytes();
    let trailer = Trailer { signature: key.sign(&payload), payload };
    assert_eq!(trailer.verify(&keys, DIGEST), Ok((statement, key.public())));
    assert!(matches!(trailer.verify(&keys, "sha256:19"), Err(Error::OtherDigest(_))));
    assert!(image::verify_payload(&keys, DIGEST, &trailer.payload, &trailer.signature).is_err());
    let (payload, signature) = image::sign_payload(&key, DIGEST);
    assert_eq!(image::verify_payload(&keys, DIGEST, &payload, &signature), Ok(()));
    assert_eq!(image::verify_bundle(&keys, DIGEST, &image::sign_bundle(&key, DIGEST)), Ok(()));
    assert!(Trailer { payload, signature }.verify(&keys, DIGEST).is_err());
}

#[test]
fn an_older_version_replaces_only_those_that_it_names() {
    let order = ["0.9.0", "0.12.0-rc.2", "0.12.0-rc.10", "0.12.0", "0.12.1+a-b", "1.0.0"];
    for (to, version) in order.into_iter().enumerate() {
        let (version, downgrade_from) = (version.to_owned(), vec![order[3].to_owned()]);
        let statement = Statement { version, downgrade_from, ..Statement::default() };
        for (from, running) in order.into_iter().enumerate() {
            assert_eq!(statement.may_replace(running), from <= to || from == 3, "{from} {to}");
        }
        assert!(!statement.may_replace("unknown"));
    }
}
