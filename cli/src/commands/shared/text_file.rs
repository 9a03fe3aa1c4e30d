//! Reads the text files that commands take: variables, services, passphrases and tokens.
//!
//! Configs are not read here: their bytes are stored unchanged.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use swarm_file::encoding;
pub(crate) use swarm_manifest::file_name::name;

use crate::exit::Failure;

/// Maximum size of a text file in bytes.
const BYTES_MAX: u64 = 64 << 20;

/// The text of a file in any supported encoding; `-` means stdin.
///
/// # Errors
/// When the file cannot be read, is too large, or is not text. The message names the file, and the line that
/// cannot be decoded.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    decode(path, &bytes(path)?)
}

/// Decodes the bytes of a file.
///
/// # Errors
/// When the bytes are not text. The message names the file and the line.
pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<String, Failure> {
    let at = |reason| Failure::usage(format!("{}, {reason}", name(path)));
    encoding::text(bytes).map_err(at)
}

/// Reads the bytes of a text file.
///
/// # Errors
/// When the file cannot be read, or is too large.
pub(crate) fn bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = match path.to_str() {
        Some("-") => io::stdin().lock().take(BYTES_MAX + 1).read_to_end(&mut bytes),
        _ => File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)),
    };
    let name = name(path);
    read.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(Failure::usage(format!("{name} has more than {BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    #[test]
    fn a_file_that_is_no_text_is_named_with_its_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("env");
        std::fs::write(&path, b"A=1\nB=\xe4\n").expect("written");
        let failure = read(&path).expect_err("Latin-1");
        let want = format!("{}, line 2: the byte 0xe4 is not UTF-8", path.display());
        assert!(failure.message.starts_with(&want), "{failure}");
        let absent = read(&dir.path().join("absent")).expect_err("is not there");
        assert_eq!((failure.exit, absent.exit), (Exit::Usage, Exit::Usage));
    }

    #[test]
    fn messages_call_stdin_by_its_name() {
        let failure = decode(Path::new("-"), b"A=1\nB=\xe4\n").expect_err("Latin-1");
        assert!(failure.message.starts_with("stdin, line 2: "), "{failure}");
    }
}
