//! The keys of one data directory, and the decision whether a file can be opened with them.

use std::error::Error;
use std::io;

use zeroize::Zeroizing;

use super::cipher::{Cipher, Key, Label};

/// Begins a file that is encrypted as a whole. The line tells people why their tools cannot read it.
pub(super) const MAGIC: &[u8] = b"swarm encrypted 1\n";

/// The keys of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keys {
    /// The key for new files; `None` if they are not encrypted.
    pub current: Option<Key>,
    /// The keys of files that are not converted yet.
    pub older: Vec<Key>,
    /// Whether unencrypted files may exist although there is a current key.
    pub accepts_plain: bool,
}

/// An intact file does not fit the keys of its directory. This is never damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Locked {
    /// The process has no key.
    #[error("it is encrypted, and the node is locked: run `swarm unlock`")]
    NoKey,
    /// The file has another key.
    #[error(
        "it is encrypted with another key, so it comes from another node or an older copy: put the node's own \
         file back"
    )]
    OtherKey,
    /// The file should be encrypted, and is not.
    #[error(
        "it is not encrypted although the data directory is, so it was replaced: put the node's own file back"
    )]
    Plain,
}

impl Locked {
    /// Whether this is the cause of `error`.
    pub fn is_in(error: &(dyn Error + 'static)) -> bool {
        // `io::Error::source` skips the wrapped error.
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Self::is_in(wrapped),
            None => error.is::<Self>() || error.source().is_some_and(Self::is_in),
        }
    }
}

impl Keys {
    /// The keys of a directory without encryption.
    pub fn plain() -> Self {
        Self { current: None, older: Vec::new(), accepts_plain: true }
    }

    /// The keys of a directory in which everything is encrypted with `key`.
    pub fn only(key: Key) -> Self {
        Self { current: Some(key), older: Vec::new(), accepts_plain: false }
    }

    fn all(&self) -> impl Iterator<Item = &Key> {
        self.current.iter().chain(&self.older)
    }

    /// The binary form: a byte of flags, and the keys.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(1 + 32 * self.all().count()));
        bytes.push(u8::from(self.current.is_some()) | (u8::from(self.accepts_plain) << 1));
        self.all().for_each(|key| bytes.extend_from_slice(key.expose()));
        bytes
    }

    /// Reads the result of [`Keys::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (&flags, keys) = bytes.split_first()?;
        let (keys, rest) = keys.as_chunks::<32>();
        let mut keys = keys.iter().copied().map(Key::from_bytes);
        let current = if flags & 1 == 1 { Some(keys.next()?) } else { None };
        let read = Self { current, older: keys.collect(), accepts_plain: flags & 2 == 2 };
        (flags < 4 && rest.is_empty()).then_some(read)
    }

    /// Whether a file with this label needs no conversion.
    pub fn is_current(&self, label: Option<Label>) -> bool {
        label.map(|it| it.key()) == self.current.as_ref().map(Key::id)
    }

    /// The cipher for a new file. `purpose` identifies the file, so that it cannot take the place of another one.
    pub fn new_cipher(&self, purpose: &[u8]) -> Cipher {
        self.current.as_ref().map(|key| key.new_cipher(purpose)).unwrap_or_default()
    }

    /// The cipher of an existing file. The caller must have verified the checksum of `label`.
    ///
    /// # Errors
    /// See [`Locked`].
    pub fn cipher(&self, label: Option<Label>, purpose: &[u8]) -> Result<Cipher, Locked> {
        let Some(label) = label else {
            let is_accepted = self.accepts_plain || self.current.is_none();
            return is_accepted.then(Cipher::default).ok_or(Locked::Plain);
        };
        match self.all().find(|key| key.id() == label.key()) {
            Some(key) => Ok(key.cipher(label, purpose)),
            None if self.all().next().is_none() => Err(Locked::NoKey),
            None => Err(Locked::OtherKey),
        }
    }

    /// The stored form of a whole file; `None` if it is stored as it is.
    pub fn seal(&self, purpose: &str, plain: &[u8]) -> Option<Vec<u8>> {
        Some([MAGIC, &self.current.as_ref()?.seal(purpose, plain)].concat())
    }

    /// The label of a whole file; `None` if the file is not encrypted.
    pub fn label_of(stored: &[u8]) -> Option<Label> {
        Some(Label::split(stored.strip_prefix(MAGIC)?)?.0)
    }

    /// The content of a whole file.
    ///
    /// # Errors
    /// [`Locked`], or [`io::ErrorKind::InvalidData`] if the file was altered.
    pub fn open(&self, purpose: &str, stored: &[u8]) -> io::Result<Zeroizing<Vec<u8>>> {
        let label = Self::label_of(stored);
        let cipher = self.cipher(label, purpose.as_bytes()).map_err(io::Error::other)?;
        let record = &stored[label.map_or(0, |_| MAGIC.len() + Label::BYTES)..];
        cipher.open(&[], record).map(Zeroizing::new).ok_or_else(|| {
            let why = "it was altered or renamed: put the node's own file back";
            io::Error::new(io::ErrorKind::InvalidData, why)
        })
    }
}
