//! The passphrase of a backup, read from a file.

use std::path::PathBuf;

use clap::Args;
use swarm_file::encoding::MARK;
use swarm_node::backup::{BackupError, envelope};

use crate::commands::text_file;
use crate::exit::Failure;

/// Options for the passphrase.
#[derive(Debug, Clone, Args)]
pub(crate) struct PassphraseFile {
    /// File whose first line is the password of the backup; - is stdin
    #[arg(long = "password-file", alias = "passphrase-file", value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl PassphraseFile {
    /// Whether the passphrase comes from stdin.
    pub(super) fn is_stdin(&self) -> bool {
        self.passphrase_file.as_ref().is_some_and(|path| path.as_os_str() == "-")
    }

    /// Reads the passphrase, if a file was given.
    ///
    /// # Errors
    /// When the file cannot be read or its first line is empty.
    pub(super) fn read(&self) -> Result<Option<Passphrase>, Failure> {
        let Some(path) = &self.passphrase_file else { return Ok(None) };
        let bytes = text_file::bytes(path)?;
        let text = text_file::decode(path, &bytes)?;
        match text.lines().next().unwrap_or_default() {
            "" => Err(Failure::usage(format!("{} contains no passphrase", text_file::name(path)))),
            words => Ok(Some(Passphrase::new(words, &bytes))),
        }
    }
}

/// The passphrase, plus the variants that version 0.1.0 may have read from the same file.
pub(super) struct Passphrase {
    pub(super) words: String,
    former: Vec<String>,
}

impl Passphrase {
    /// Version 0.1.0 treated a byte-order mark and a final `\r` as part of the passphrase. The first variant is
    /// therefore the first line exactly as it appears in the file. Another variant adds a byte-order mark, in case
    /// the backup was created with a different passphrase file that had such a mark.
    fn new(words: &str, bytes: &[u8]) -> Self {
        let read = std::str::from_utf8(bytes).ok().and_then(|text| text.lines().next());
        let marked = format!("{MARK}{words}");
        let mut former: Vec<_> = read.map(str::to_owned).into_iter().chain([marked]).collect();
        former.dedup();
        former.retain(|other| other != words);
        Self { words: words.to_owned(), former }
    }

    /// Decrypts a backup.
    ///
    /// # Errors
    /// When the backup is invalid or the passphrase is wrong.
    pub(super) fn open(&self, file: &[u8]) -> Result<Vec<u8>, BackupError> {
        let opened = envelope::open(file, Some(&self.words));
        self.former.iter().fold(opened, |opened, former| match opened {
            Err(BackupError::WrongPassphrase) => envelope::open(file, Some(former)),
            opened => opened,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Passphrase, Failure> {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("secret");
        std::fs::write(&path, bytes).expect("written");
        PassphraseFile { passphrase_file: Some(path) }.read().map(|read| read.expect("is named"))
    }

    #[test]
    fn the_passphrase_is_the_first_line_however_the_file_was_saved() {
        let wide = "\u{feff}correct horse\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        for bytes in [
            b"correct horse\r\nbattery\n".to_vec(),
            b"correct horse\r".to_vec(),
            b"\xef\xbb\xbfcorrect horse\r\n".to_vec(),
            wide.collect(),
        ] {
            assert_eq!(read(&bytes).expect("has a passphrase").words, "correct horse");
        }
        assert!(read(b"\n").is_err() && read(b"\xef\xbb\xbf\r\n").is_err());
        let absent = PassphraseFile { passphrase_file: Some("/nowhere/secret".into()) };
        assert!(absent.read().is_err());
    }

    #[test]
    fn backups_of_version_0_1_0_open_with_the_file_and_with_the_words() {
        for (file, former) in [
            (&b"horse\n"[..], &["\u{feff}horse"][..]),
            (b"\xef\xbb\xbfhorse\r\n", &["\u{feff}horse"]),
            (b"horse\r", &["horse\r", "\u{feff}horse"]),
            (b"\xef\xbb\xbfhorse\r", &["\u{feff}horse\r", "\u{feff}horse"]),
        ] {
            assert_eq!(read(file).expect("has a passphrase").former, former, "{file:?}");
        }
        let sealed = envelope::seal(b"state".to_vec(), Some("\u{feff}horse")).expect("sealed");
        let opened = read(b"horse").expect("has a passphrase").open(&sealed);
        assert_eq!(opened.expect("it opens"), b"state");
        let refused = read(b"donkey").expect("has a passphrase").open(&sealed);
        assert!(matches!(refused, Err(BackupError::WrongPassphrase)));
    }
}
