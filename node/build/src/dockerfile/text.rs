//! Decodes a Dockerfile or a `.dockerignore`, with the encodings and line endings of common editors.

use swarm_file::encoding::{self, Syntax};

use crate::error::Error;
use crate::ignore::Ignore;

/// Size limit of a Dockerfile or a `.dockerignore`, in bytes.
pub const TEXT_MAX: usize = 1 << 20;

/// The text of the Dockerfile `name`. Comments may contain bytes that are not UTF-8.
///
/// # Errors
/// When the file is too large, or is not text. The message names the file, the line and the cause.
pub fn decode(name: &str, bytes: &[u8]) -> Result<String, Error> {
    // Check the size before decoding, because callers stop reading just past the limit, possibly in the middle of
    // a character.
    if bytes.len() > TEXT_MAX {
        return Err(format!("{name} is larger than 1 MiB: is it a Dockerfile?").into());
    }
    let syntax = Syntax {
        is_comment: |line| line.trim_start().starts_with('#'),
        keeps_carriage_returns: true,
    };
    text(name, bytes, syntax)
}

/// The rules of the `.dockerignore` file `name`. Comments may contain bytes that are not UTF-8.
///
/// # Errors
/// When the file is not text. The message names the file, the line and the cause.
pub fn decode_ignore(name: &str, bytes: &[u8]) -> Result<Ignore, Error> {
    let syntax = Syntax { is_comment: |line| line.starts_with('#'), keeps_carriage_returns: false };
    Ok(Ignore::parse(&text(name, bytes, syntax)?))
}

fn text(name: &str, bytes: &[u8], syntax: Syntax) -> Result<String, Error> {
    let text = encoding::text_with(bytes, syntax).map_err(|why| format!("{name}, {why}"))?;
    // DOS editors end a file with Ctrl-Z.
    Ok(text.trim_end_matches('\u{1a}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wide(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn ignore_files_of_all_editors_have_the_rules_of_a_clean_file() {
        let clean = Ignore::parse("a\nclé\n");
        for bytes in [
            "a\n\u{feff}clé\n".as_bytes(),
            "\u{feff}a\r\nclé\u{1a}".as_bytes(),
            "a\rclé\n".as_bytes(),
            &b"# caf\xe9\na\ncl\xc3\xa9\n"[..],
            wide("\u{feff}a\r\nclé\r\n").as_slice(),
        ] {
            assert_eq!(decode_ignore("rules", bytes).as_ref(), Ok(&clean), "{bytes:x?}");
        }
    }

    #[test]
    fn a_file_that_is_not_text_is_refused_with_name_line_and_cause() {
        for (bytes, expected) in [
            (&b"a\ncl\xe9\n"[..], "file, line 2: the byte 0xe9 is not UTF-8"),
            (wide("a\nkey\n").as_slice(), "file, line 1: a NUL byte, as in UTF-16"),
            (wide("# a\nkey\n").as_slice(), "file, line 1: a NUL byte, as in UTF-16"),
        ] {
            for error in [decode_ignore("file", bytes).err(), decode("file", bytes).err()] {
                let message = error.expect(expected).to_string();
                assert!(message.starts_with(expected), "{message}");
            }
        }
    }

    #[test]
    fn a_dockerfile_keeps_carriage_returns_within_its_lines() {
        let text = decode("file", "FROM a\r\r\n\u{feff}RUN tr -d '\r'\r\n".as_bytes());
        assert_eq!(text.as_deref(), Ok("FROM a\nRUN tr -d '\r'\n"));
    }

    #[test]
    fn a_dockerfile_that_was_cut_at_the_limit_is_too_large() {
        let text = "é".repeat(TEXT_MAX);
        let error = decode("file", &text.as_bytes()[..=TEXT_MAX]).expect_err("too large");
        assert!(error.to_string().contains("larger than 1 MiB"), "{error}");
    }
}
