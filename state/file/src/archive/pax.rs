//! The records of PAX headers, which extend the headers of a tar stream.

/// Formats a record: `LENGTH KEY=VALUE` and a line feed. The length includes its own digits.
pub(super) fn record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let rest = key.len() + value.len() + 3;
    let mut length = rest;
    while length != rest + length.to_string().len() {
        length = rest + length.to_string().len();
    }
    [length.to_string().as_bytes(), b" ", key, b"=", value, b"\n"].concat()
}

/// The key of the record for the extended attribute `name`. A key ends at its first `=`, so that character is
/// escaped as in GNU tar. A `%` is escaped only where it would read as an escape, since other programs know none.
pub(super) fn xattr_key(name: &[u8]) -> Vec<u8> {
    let mut key = b"SCHILY.xattr.".to_vec();
    for (at, byte) in name.iter().enumerate() {
        match name[at..] {
            [b'=', ..] => key.extend(b"%3D"),
            [b'%', b'3', b'D', ..] | [b'%', b'2', b'5', ..] => key.extend(b"%25"),
            _ => key.push(*byte),
        }
    }
    key
}
