//! Signs releases, with a key file or with another program. Both return DER in base64.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair};

/// Signs with an unencrypted key in PEM: PKCS #8, or SEC 1 as `openssl ecparam -genkey` writes it.
pub(crate) fn with_key(pem: &str, payload: &str) -> Result<String, String> {
    if pem.contains("ENCRYPTED") {
        return Err("the key is encrypted: use --signer, as docs/fleet-files.md shows for cosign"
            .to_owned());
    }
    let sign = || {
        let der = der(pem)?;
        let random = SystemRandom::new();
        // In SEC 1, the scalar follows the version, and the point is last (RFC 5915).
        let (scalar, point) = (der.get(7..39)?, der.last_chunk::<65>()?);
        let key = EcdsaKeyPair::from_pkcs8(&P256, &der, &random).or_else(|_other| {
            EcdsaKeyPair::from_private_key_and_public_key(&P256, scalar, point, &random)
        });
        Some(STANDARD.encode(key.ok()?.sign(&random, payload.as_bytes()).ok()?))
    };
    sign().ok_or_else(|| "this is not a private key for ECDSA P-256 in PEM".to_owned())
}

/// Signs with a shell command, which reads the payload and prints the signature, in base64 or not.
pub(crate) fn with_command(line: &str, payload: &str) -> Result<String, String> {
    let run = || -> io::Result<_> {
        let mut child = Command::new("sh")
            .args(["-c", line])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let _shown_by_the_status =
            child.stdin.take().map(|mut it| it.write_all(payload.as_bytes()));
        child.wait_with_output()
    };
    let output = run().map_err(|error| format!("cannot run --signer: {error}"))?;
    let text: String = String::from_utf8_lossy(&output.stdout).split_whitespace().collect();
    match STANDARD.decode(text).unwrap_or(output.stdout).as_slice() {
        _ if !output.status.success() => Err(format!("--signer has failed with {}", output.status)),
        der @ [0x30, length @ ..=70, rest @ ..] if rest.len() == usize::from(*length) => {
            Ok(STANDARD.encode(der))
        }
        _ => Err("--signer has printed no signature for ECDSA P-256".to_owned()),
    }
}

/// The public point, with which both forms of a private key end.
pub(crate) fn point(pem: &str) -> Option<[u8; 65]> {
    der(pem)?.last_chunk().copied()
}

fn der(pem: &str) -> Option<Vec<u8>> {
    let body = pem.split_once("PRIVATE KEY-----")?.1.split_once("-----END")?.0;
    STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}
