//! Percent-encoding of the parts of URLs.

use std::fmt::Write as _;

/// Encodes everything except letters, digits and `-._~`.
pub fn encode(text: &str) -> String {
    encode_except(text, b"")
}

/// Like [`encode`], but also leaves the ASCII characters in `kept` as they are.
pub fn encode_except(text: &str, kept: &[u8]) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || kept.contains(&byte) {
            out.push(char::from(byte));
        } else {
            // Writing to a `String` cannot fail.
            let _written = write!(out, "%{byte:02X}");
        }
    }
    out
}

/// Decodes a path segment. Unlike [`decode_query`], it leaves `+` as it is.
pub fn decode(text: &str) -> String {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, behind)) = rest.split_first() {
        let digits = behind.get(..2).filter(|_| *first == b'%');
        let digits = digits.filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                out.push(byte);
                rest = &behind[2..];
            }
            None => {
                out.push(*first);
                rest = behind;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Decodes a name or value of a query, where `+` is a space.
pub fn decode_query(text: &str) -> String {
    decode(&text.replace('+', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_survive_a_path_and_a_query() {
        for text in ["web", "a/b c+d%", "{\"name\":[\"ü\"]}", ""] {
            assert_eq!(decode(&encode(text)), text);
            assert_eq!(decode_query(&encode(text)), text);
        }
        assert_eq!(encode("web.1-a_b~"), "web.1-a_b~");
        assert_eq!(encode("a/b ü"), "a%2Fb%20%C3%BC");
        assert_eq!(decode_query("a+b%2Bc"), "a b+c");
        assert_eq!(decode("%+A"), "%+A");
        assert_eq!((decode("100%"), decode("%zz")), ("100%".to_owned(), "%zz".to_owned()));
    }
}
