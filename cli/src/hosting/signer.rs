//! Signs releases, with a key file or with another program. Both return DER in base64.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_signature::{PrivateKey, bundle};

/// Signs with an unencrypted key in PEM: PKCS #8, or SEC 1 as `openssl ecparam -genkey` writes it.
pub(crate) fn with_key(pem: &str, payload: &str) -> Result<String, String> {
    if pem.contains("ENCRYPTED") {
        return Err(
            "the key is encrypted: use --signer, as docs/secure/signed-upgrades.md shows for cosign"
                .to_owned(),
        );
    }
    PrivateKey::parse(pem).map(|key| key.sign(payload.as_bytes())).map_err(|it| it.to_string())
}

/// Signs with a shell command, which reads the payload and prints the signature: plain, in base64 or in a bundle.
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
    let text: String = match output.stdout.first() {
        Some(b'{') => {
            bundle::blob_signature(&output.stdout).map_err(|it| format!("--signer: {it}"))?
        }
        _ => String::from_utf8_lossy(&output.stdout).split_whitespace().collect(),
    };
    match STANDARD.decode(text).unwrap_or(output.stdout).as_slice() {
        _ if !output.status.success() => Err(format!("--signer has failed with {}", output.status)),
        der @ [0x30, length @ ..=70, rest @ ..] if rest.len() == usize::from(*length) => {
            Ok(STANDARD.encode(der))
        }
        _ => Err("--signer has printed no signature for ECDSA P-256".to_owned()),
    }
}
