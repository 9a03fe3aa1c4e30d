//! Decodes text files: with or without a byte-order mark, in UTF-8 or UTF-16, with any line endings.
//!
//! Other encodings are not guessed, because the same bytes mean different letters in different encodings.

/// The byte-order mark that Windows writes at the start of a file. It is not part of the text.
pub const MARK: char = '\u{feff}';

/// The rules of a file format that affect decoding.
#[derive(Debug, Clone, Copy)]
pub struct Syntax {
    /// Whether a line is a comment. In a comment, bytes that are not UTF-8 are accepted and become U+FFFD.
    pub is_comment: fn(&str) -> bool,
    /// Whether a carriage return within a line is kept as data, as a script requires. In a file without any line
    /// feed, a carriage return always ends a line.
    pub keeps_carriage_returns: bool,
}

/// Decodes `bytes`, and converts all line endings to `\n`. Removes a byte-order mark at the start of any line,
/// since concatenated files may have several.
///
/// # Errors
/// The message names the line that cannot be read, the reason, and how to save the file.
pub fn text(bytes: &[u8]) -> Result<String, String> {
    text_with(bytes, Syntax { is_comment: |_line| false, keeps_carriage_returns: false })
}

/// Like [`text`], for a format with this `syntax`.
///
/// # Errors
/// The same as for [`text`].
pub fn text_with(bytes: &[u8], syntax: Syntax) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err("line 1: it is saved as UTF-32: save the file as UTF-8".to_owned());
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        // A NUL byte explains the problem better than an invalid byte does, so decode leniently and report the NUL
        // below.
        _ if bytes.contains(&0) => String::from_utf8_lossy(bytes).into_owned(),
        _ => utf8(bytes, syntax.is_comment)?,
    };
    if let Some(at) = text.find('\0') {
        let line = line_of(&text.as_bytes()[..at]);
        return Err(format!("line {line}: a NUL byte, as in UTF-16: save the file as UTF-8"));
    }
    let text = if syntax.keeps_carriage_returns && text.contains('\n') {
        text
    } else {
        text.replace("\r\n", "\n").replace('\r', "\n")
    };
    let lines: Vec<_> =
        text.split('\n').map(|line| line.trim_start_matches(MARK).trim_end_matches('\r')).collect();
    Ok(lines.join("\n"))
}

fn utf8(bytes: &[u8], is_comment: fn(&str) -> bool) -> Result<String, String> {
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| matches!(*byte, b'\n' | b'\r')) {
        let read = String::from_utf8_lossy(line);
        if let Err(error) = std::str::from_utf8(line)
            && !is_comment(read.trim_start_matches(MARK))
        {
            let (number, byte) = (line_of(text.as_bytes()), line[error.valid_up_to()]);
            return Err(format!(
                "line {number}: the byte 0x{byte:02x} is not UTF-8: save the file as UTF-8"
            ));
        }
        text.push_str(&read);
    }
    Ok(text)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(units.len());
    for c in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(c.map_err(|_half| broken(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(broken(&text)) }
}

fn broken(read: &str) -> String {
    let line = line_of(read.as_bytes());
    format!("line {line}: it is saved as UTF-16 and damaged: save the file as UTF-8")
}

/// The line number of the position that follows `before`.
fn line_of(before: &[u8]) -> usize {
    // A line ends with LF, CRLF or CR.
    let ends = before.iter().filter(|byte| matches!(**byte, b'\n' | b'\r')).count();
    ends - before.windows(2).filter(|pair| pair == b"\r\n").count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text in UTF-16, which Windows calls "Unicode".
    fn wide(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn all_encodings_of_a_text_give_the_same_result() {
        let clean = "A=größe\n\nB=🚀\n";
        let windows = format!("{MARK}{}", clean.replace('\n', "\r\n"));
        for bytes in [
            clean.into(),
            windows.clone().into(),
            clean.replace('\n', "\r").into_bytes(),
            wide(&windows, u16::to_le_bytes),
            wide(&windows, u16::to_be_bytes),
            format!("{MARK}A=größe\n\n{MARK}B=🚀\n").into_bytes(),
        ] {
            assert_eq!(text(&bytes).as_deref(), Ok(clean), "{bytes:x?}");
        }
        assert_eq!(text(b"").as_deref(), Ok(""));
    }

    #[test]
    fn a_file_that_is_not_text_is_refused_with_its_line_and_a_hint() {
        let mut cut = wide(&format!("{MARK}a\nb"), u16::to_le_bytes);
        cut.pop();
        for (bytes, expected) in [
            (&b"A=1\nB=gr\xf6\xdfe\n"[..], "line 2: the byte 0xf6 is not UTF-8"),
            (b"A=1\rB=2\r\nC=\xf6\r", "line 3: the byte 0xf6 is not UTF-8"),
            (b"A=1\nB\0=\0", "line 2: a NUL byte"),
            (b"\xfc\0=\0", "line 1: a NUL byte"),
            (&cut, "line 2: it is saved as UTF-16 and damaged"),
            (b"\xff\xfe\0\0A\0\0\0", "line 1: it is saved as UTF-32"),
        ] {
            let refused = text(bytes).expect_err(expected);
            assert!(refused.starts_with(expected), "{refused}");
            assert!(refused.ends_with("as UTF-8"), "{refused}");
        }
    }
}
