//! The cryptography: HKDF-SHA256 derives a key for each file, and ChaCha20-Poly1305 encrypts each record with a
//! random nonce. A counter would repeat on a cloned or restored disk.

use std::fmt;
use std::sync::Arc;

use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom as _, SystemRandom};
use zeroize::Zeroizing;

/// Names a [`Key`] without revealing it.
pub type KeyId = [u8; 8];

fn fill_randomly(bytes: &mut [u8]) {
    SystemRandom::new().fill(bytes).expect("the kernel provides random numbers");
}

/// A key of 256 bits; wiped from memory when dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    id: KeyId,
    secret: Zeroizing<[u8; 32]>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:016x})", u64::from_be_bytes(self.id))
    }
}

impl Key {
    /// A new random key.
    pub fn generate() -> Self {
        let mut secret = Zeroizing::new([0; 32]);
        fill_randomly(&mut secret[..]);
        Self::from_bytes(*secret)
    }

    /// The key with these bytes, which must be random.
    pub fn from_bytes(secret: [u8; 32]) -> Self {
        let mut key = Self { id: [0; 8], secret: Zeroizing::new(secret) };
        let derived = key.derive(&[], &[b"swarm key id"]);
        key.id.copy_from_slice(&derived[..8]);
        key
    }

    /// The secret bytes.
    pub fn expose(&self) -> &[u8; 32] {
        &self.secret
    }

    /// The name of this key.
    pub fn id(&self) -> KeyId {
        self.id
    }

    fn derive(&self, salt: &[u8], info: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        let mut derived = Zeroizing::new([0; 32]);
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&self.secret[..]);
        let filled = extracted.expand(info, HKDF_SHA256).and_then(|it| it.fill(&mut derived[..]));
        filled.expect("SHA-256 has 32 bytes");
        derived
    }

    /// The cipher of an existing file.
    pub(super) fn cipher(&self, label: Label, purpose: &[u8]) -> Cipher {
        let derived = self.derive(&label.0, &[b"swarm file key ", purpose]);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &derived[..]).expect("it takes 32 bytes");
        Cipher(Some(Arc::new((label, LessSafeKey::new(key)))))
    }

    /// The cipher for a new file.
    pub(super) fn new_cipher(&self, purpose: &[u8]) -> Cipher {
        let mut label = [0; Label::BYTES];
        label[..8].copy_from_slice(&self.id);
        fill_randomly(&mut label[8..]);
        self.cipher(Label(label), purpose)
    }

    /// Encrypts a single value. Only the same `purpose` opens it.
    pub fn seal(&self, purpose: &str, plain: &[u8]) -> Vec<u8> {
        self.new_cipher(purpose.as_bytes()).seal_labelled(&[], plain)
    }

    /// Decrypts the result of [`Key::seal`]; `None` if the key, the purpose or any bit differs.
    pub fn open(&self, purpose: &str, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (label, record) = Label::split(sealed)?;
        self.cipher(label, purpose.as_bytes()).open(&[], record).map(Zeroizing::new)
    }
}

/// What a file stores about its key: the [`KeyId`] of the directory's key, and a random salt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label(pub [u8; 18]);

impl Label {
    /// The stored size.
    pub const BYTES: usize = size_of::<Self>();

    /// The label at the start of `bytes`, and the rest.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        bytes.split_first_chunk().map(|(label, rest)| (Self(*label), rest))
    }

    /// The key from which the file's key is derived.
    pub fn key(&self) -> KeyId {
        std::array::from_fn(|at| self.0[at])
    }
}

/// A random nonce, which can be used once.
#[derive(Debug)]
pub struct Nonce([u8; NONCE_LEN]);

/// Encrypts the records of one file. The default is the cipher of an unencrypted file, which changes nothing.
#[derive(Debug, Clone, Default)]
pub struct Cipher(Option<Arc<(Label, LessSafeKey)>>);

impl Cipher {
    /// The label that the file must store; `None` if it is not encrypted.
    pub fn label(&self) -> Option<Label> {
        self.0.as_ref().map(|it| it.0)
    }

    /// The number of bytes that encryption adds to a record.
    pub fn overhead(&self) -> usize {
        if self.0.is_some() { NONCE_LEN + MAX_TAG_LEN } else { 0 }
    }

    /// Draws the nonces for `count` records with one system call.
    pub fn nonces(&self, count: usize) -> Vec<Nonce> {
        if self.0.is_none() {
            return Vec::new();
        }
        let mut all = vec![[0; NONCE_LEN]; count];
        fill_randomly(all.as_flattened_mut());
        all.into_iter().map(Nonce).collect()
    }

    /// Appends the stored form of a record to `out`. The record can only be opened with the same `place`. Without
    /// `nonce`, one is drawn.
    pub fn seal(&self, out: &mut Vec<u8>, nonce: Option<Nonce>, place: &[u8], plain: &[u8]) {
        let Some((_, key)) = self.0.as_deref() else { return out.extend_from_slice(plain) };
        let Nonce(nonce) = nonce.or_else(|| self.nonces(1).pop()).expect("one nonce was drawn");
        out.reserve(plain.len() + self.overhead());
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(place), &mut out[start..]);
        out.extend_from_slice(tag.expect("a record is far below 256 GiB").as_ref());
    }

    /// The label, followed by the stored form of a record.
    pub fn seal_labelled(&self, place: &[u8], plain: &[u8]) -> Vec<u8> {
        let mut out = self.label().map_or_else(Vec::new, |label| label.0.to_vec());
        self.seal(&mut out, None, place, plain);
        out
    }

    /// The content of a stored record; `None` if it was altered or moved.
    pub fn open(&self, place: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        let Some((_, key)) = self.0.as_deref() else { return Some(stored.to_vec()) };
        let (nonce, rest) = stored.split_first_chunk()?;
        let (nonce, mut bytes) = (aead::Nonce::assume_unique_for_key(*nonce), rest.to_vec());
        let length = key.open_in_place(nonce, Aad::from(place), &mut bytes).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}
