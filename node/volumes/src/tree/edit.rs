//! The edits that make a copy equal to its original, and the checksums that find changed content.

use std::fs::File;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::rand::SystemRandom;
use serde::{Deserialize, Serialize};
use swarm_file::tree::Xattrs;

use crate::error::Error;

/// Content is compared in pieces that end at holes and at multiples of this size. Databases change scattered pages
/// of 4 to 16 KiB, which would touch most pieces of a larger size.
pub(crate) const PIECE_MAX: u32 = 64 << 10;

/// The name of a directory's entry.
pub(super) type Name = Vec<u8>;

/// One step through the tree, depth first. A pass begins in the top directory, and ends by leaving it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    /// Enters a directory.
    Enter(Name),
    /// Removes the entries that this pass has not named, and leaves the directory.
    Leave(Meta),
    /// A file of this size is unchanged.
    Keep(Name, u64),
    /// Opens a file. It keeps the content of the previous pass unless it is new.
    Open { name: Name, size: u64, is_new: bool },
    /// Writes to the open file.
    Write(Piece),
    /// Makes a hole at this offset and of this length in the open file.
    Punch(u64, u32),
    /// Closes the open file.
    Close(Meta),
    /// A symbolic link with its target, a pipe or a device.
    Special(Name, Meta, Vec<u8>),
    /// A hard link to an earlier path of this pass.
    Link(Name, Vec<u8>),
}

/// What a file has besides its name and its content.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Meta {
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    pub(super) modified: (i64, i64),
    pub(super) device: u64,
    pub(super) xattrs: Xattrs,
}

/// A range of a file, and the checksum of its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(super) offset: u64,
    pub(crate) length: u32,
    pub(crate) sum: [u8; 16],
}

impl Piece {
    pub(super) fn end(&self) -> u64 {
        self.offset.saturating_add(self.length.into())
    }
}

/// Takes the edits of a pass.
pub(crate) trait Sink {
    /// Applies an edit. `content` belongs to [`Edit::Write`].
    fn apply(&mut self, edit: Edit, content: &[u8]) -> Result<(), Error>;

    /// Lets the open file share all blocks with `original`, if the file system can.
    fn reflink(&mut self, _original: &File) -> bool {
        false
    }

    /// Fails if the pass has to end. Called for each entry and piece.
    fn check(&self) -> Result<(), Error>;
}

/// Poly1305 with a random key, which is several times faster than SHA-256 on small processors. No container sees
/// the key or a checksum, so two pieces collide with a probability below 2^-90, whatever their content.
#[derive(Debug, Clone)]
pub struct Hasher(LessSafeKey);

impl Hasher {
    /// A hasher with a new key.
    pub fn random() -> Self {
        Self::new(&Self::draw_key())
    }

    pub(crate) fn draw_key() -> [u8; 32] {
        ring::rand::generate(&SystemRandom::new()).expect("the kernel has random bytes").expose()
    }

    pub(crate) fn new(key: &[u8; 32]) -> Self {
        Self(LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, key).expect("a key has 32 bytes"),
        ))
    }

    /// The checksum of `content`.
    pub fn sum(&self, content: &[u8]) -> [u8; 16] {
        let nonce = Nonce::assume_unique_for_key([0; 12]);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::from(content), &mut []);
        tag.expect("a piece is short").as_ref().try_into().expect("a tag has 16 bytes")
    }
}
