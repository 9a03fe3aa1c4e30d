//! The encoding of TPM 2.0: numbers are big-endian, and a buffer follows its size (TPM 2.0 Library, part 2).

use super::error::Error;

/// `TPM_ALG_SHA256`.
pub(super) const SHA_256: &[u8] = &[0, 0x0b];
/// `TPM_ALG_NULL`.
pub(super) const NO_ALGORITHM: &[u8] = &[0, 0x10];
/// `TPMT_SYM_DEF` for AES-128 in CFB mode.
pub(super) const AES_128_CFB: &[u8] = &[0, 0x06, 0, 128, 0, 0x43];
/// A buffer without content.
pub(super) const EMPTY: &[u8] = &[0, 0];
/// A `TPML_PCR_SELECTION` without entries.
pub(super) const NO_PCRS: &[u8] = &[0; 4];

/// A buffer (`TPM2B`) that contains `parts`.
pub(super) fn sized(parts: &[&[u8]]) -> Vec<u8> {
    let size: usize = parts.iter().map(|it| it.len()).sum();
    let mut all = Vec::with_capacity(2 + size);
    all.extend(u16::try_from(size).expect("it is short, or came from a buffer").to_be_bytes());
    parts.iter().for_each(|it| all.extend_from_slice(it));
    all
}

/// `parts` in a row.
pub(super) fn joined(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}

/// The SHA-256 of `parts` in a row.
pub(super) fn hash(parts: &[&[u8]]) -> Vec<u8> {
    let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
    parts.iter().for_each(|it| hash.update(it));
    hash.finish().as_ref().to_vec()
}

/// The bytes that are not read yet.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..count).ok_or(Error::Malformed)
    }

    pub(super) fn number(&mut self) -> Result<u32, Error> {
        Ok(self.take(4)?.iter().fold(0, |all, byte| all << 8 | u32::from(*byte)))
    }

    pub(super) fn sized(&mut self) -> Result<&'a [u8], Error> {
        let size = self.take(2)?;
        self.take(u16::from_be_bytes([size[0], size[1]]).into())
    }
}
