//! The audit log of an encrypted node: each batch of lines is stored as one line of Base64. Damage therefore costs
//! only that batch.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_file::vault::Keys;
#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::Target;

const PURPOSE: &str = "audit log";
/// Begins an encrypted line.
const MARK: &[u8] = b"!";
/// The lines in one batch of a converted file.
const BATCH_LINES: usize = 64;

/// The stored form of complete lines. An encrypted batch always begins a new line.
pub(super) fn seal(keys: &Keys, lines: Vec<u8>) -> Vec<u8> {
    let Some(sealed) = keys.seal(PURPOSE, &lines) else { return lines };
    [b"\n", MARK, STANDARD.encode(sealed).as_bytes(), b"\n"].concat()
}

/// The lines of a file, without those that the keys do not accept.
pub(super) fn open(keys: &Keys, stored: Vec<u8>) -> Vec<u8> {
    if *keys == Keys::plain() {
        return stored;
    }
    let mut text = Vec::new();
    for line in stored.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let sealed = line.strip_prefix(MARK).and_then(|it| STANDARD.decode(it).ok());
        if let Ok(lines) = keys.open(PURPOSE, sealed.as_deref().unwrap_or(line)) {
            text.extend_from_slice(lines.trim_ascii());
            text.push(b'\n');
        }
    }
    text
}

/// A whole file with the current key; `None` if it has no other lines.
pub(super) fn convert(keys: &Keys, stored: Vec<u8>) -> Option<Vec<u8>> {
    let label = |line: &[u8]| Keys::label_of(&STANDARD.decode(line.strip_prefix(MARK)?).ok()?);
    if stored.split(|byte| *byte == b'\n').all(|it| it.is_empty() || keys.is_current(label(it))) {
        return None;
    }
    let text = open(keys, stored);
    let lines = Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n'));
    Some(lines.chunks(BATCH_LINES).flat_map(|batch| seal(keys, batch.concat())).collect())
}

#[cfg(any(test, feature = "testing"))]
fn sample_keys() -> Keys {
    Keys::only(swarm_file::vault::Key::from_bytes([1; 32]))
}

/// A file of the audit log on an encrypted node.
#[cfg(any(test, feature = "testing"))]
pub const FUZZ: Target = Target::new(
    "node.encrypted-audit-log",
    |bytes| {
        let stored = convert(&sample_keys(), bytes.to_vec()).unwrap_or_else(|| bytes.to_vec());
        let text = open(&sample_keys(), stored);
        assert!(text.chunks(3).all(|line| line == b"{}\n"), "a forged line was accepted");
        !text.is_empty()
    },
    || vec![seal(&sample_keys(), b"{}\n{}\n".to_vec())],
);
