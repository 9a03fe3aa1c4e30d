//! Decodes a Dockerfile or a `.dockerignore`, with the encodings and line endings of common editors.

/// Size limit of such a file in bytes.
pub const TEXT_MAX: usize = 1 << 20;

/// The text of `bytes`, which are UTF-8, or UTF-16 with a byte-order mark. The result has no such mark, and its
/// lines end with a line feed only. Bytes that are not text become U+FFFD: they do no harm in comments.
pub fn decode(bytes: &[u8]) -> String {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => wide(u16::from_le_bytes),
        [0xfe, 0xff, ..] => wide(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    let text = text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}');
    if !text.contains('\n') {
        return text.replace('\r', "\n");
    }
    text.split('\n').map(|line| line.trim_end_matches('\r')).collect::<Vec<_>>().join("\n")
}
