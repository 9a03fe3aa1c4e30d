//! Ids, keys and key files as restic defines them: SHA-256, AES-256-CTR with Poly1305-AES, and scrypt.

use std::fmt;

use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _, KeyIvInit as _, StreamCipher as _};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use poly1305::universal_hash::UniversalHash as _;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::error::Error;

/// The bytes that encryption adds: the nonce and the tag.
pub(crate) const OVERHEAD: usize = 32;
/// scrypt's N, r and p for new keys. They need 16 MiB.
const COST: [u64; 3] = [1 << 14, 8, 3];

/// The SHA-256 of a file or a blob.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) [u8; 32]);

impl Id {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self(digest(&SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut id = Self::default();
        for (at, byte) in id.0.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        (text.len() == 64).then_some(id)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex(&self.0))
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(from)?)
            .ok_or_else(|| serde::de::Error::custom("invalid id"))
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|it| [it >> 4, it & 15]);
    digits.map(|it| char::from(b"0123456789abcdef"[usize::from(it)])).collect()
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("Linux has random numbers");
    bytes
}

pub(crate) fn to_base64(bytes: &[u8]) -> Value {
    STANDARD.encode(bytes).into()
}

pub(crate) fn from_base64(text: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(text.as_str()?).ok()
}

/// The cipher's key, followed by the two halves `k` and `r` of the authenticator's key.
#[derive(Clone)]
pub(crate) struct Key([u8; 64]);

impl Key {
    pub(crate) fn generate() -> Self {
        Self(random())
    }

    /// A secret number that depends only on the key.
    pub(crate) fn seed(&self) -> u64 {
        Id::of(&self.0).0.iter().fold(0, |all, it| all << 8 | u64::from(*it))
    }

    /// The `N` bytes of the key from `start` on.
    fn part<const N: usize>(&self, start: usize) -> &[u8; N] {
        self.0[start..].first_chunk().expect("is a part of the key")
    }

    fn crypt(&self, nonce: &[u8; 16], data: &mut [u8]) {
        ctr::Ctr128BE::<aes::Aes256Enc>::new(self.part::<32>(0).into(), nonce.into())
            .apply_keystream(data);
    }

    fn tag(&self, nonce: &[u8; 16], data: &[u8]) -> [u8; 16] {
        let mut once = aes::Block::from(*nonce);
        aes::Aes128Enc::new(self.part::<16>(32).into()).encrypt_block(&mut once);
        let mut mac = poly1305::Poly1305::new(&self.0[48..].iter().copied().chain(once).collect());
        // Whole blocks get no padding, and this call takes four of them at once.
        let (blocks, rest) = data.split_at(data.len() - data.len() % poly1305::BLOCK_SIZE);
        mac.update_padded(blocks);
        mac.compute_unpadded(rest).into()
    }

    pub(crate) fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let nonce = random::<16>();
        let mut sealed = [&nonce[..], plain, &[0; 16]].concat();
        let (data, tag) = sealed[16..].split_at_mut(plain.len());
        self.crypt(&nonce, data);
        tag.copy_from_slice(&self.tag(&nonce, data));
        sealed
    }

    pub(crate) fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<16>()?;
        let (data, tag) = rest.split_last_chunk::<16>()?;
        // The time of a comparison of hashes says nothing about the expected tag.
        let mut plain = (Id::of(tag) == Id::of(&self.tag(nonce, data))).then(|| data.to_vec())?;
        self.crypt(nonce, &mut plain);
        Some(plain)
    }

    /// Key files are not authenticated, so their cost is limited to 128 MiB and some seconds.
    fn derive(password: &str, salt: &[u8], [n, r, p]: [u64; 3]) -> Option<Self> {
        if !n.is_power_of_two()
            || r > 32
            || p > 64
            || n.checked_mul(r)? > 1 << 20
            || n * r * p > 1 << 24
        {
            return None;
        }
        let cost =
            scrypt::Params::new(n.ilog2().try_into().ok()?, r.try_into().ok()?, p.try_into().ok()?);
        let mut key = [0; 64];
        scrypt::scrypt(password.as_bytes(), salt, &cost.ok()?, &mut key).ok()?;
        Some(Self(key))
    }

    /// A key file that opens with `password`.
    pub(crate) fn to_file(&self, password: &str, created: &str) -> Vec<u8> {
        let [encrypt, k, r] = [&self.0[..32], &self.0[32..48], &self.0[48..]].map(to_base64);
        let (plain, salt) =
            (json!({"encrypt": encrypt, "mac": {"k": k, "r": r}}).to_string(), random::<64>());
        let data =
            Self::derive(password, &salt, COST).expect("the cost is valid").seal(plain.as_bytes());
        let file = json!({
            "created": created, "username": "swarm", "kdf": "scrypt", "N": COST[0], "r": COST[1], "p": COST[2],
            "salt": to_base64(&salt), "data": to_base64(&data),
        });
        file.to_string().into_bytes()
    }

    pub(crate) fn from_file(file: &[u8], password: &str) -> Result<Self, Error> {
        let invalid = || Error::Damaged("a key file is invalid".to_owned());
        let file: Value = serde_json::from_slice(file).unwrap_or_default();
        let (salt, data) =
            from_base64(&file["salt"]).zip(from_base64(&file["data"])).ok_or_else(invalid)?;
        let cost = ["N", "r", "p"].map(|it| file[it].as_u64().unwrap_or(0));
        let plain = Self::derive(password, &salt, cost).ok_or_else(invalid)?.open(&data);
        let key: Value =
            serde_json::from_slice(&plain.ok_or(Error::WrongPassword)?).unwrap_or_default();
        let parts = [&key["encrypt"], &key["mac"]["k"], &key["mac"]["r"]];
        let bytes = parts.map(|it| from_base64(it).unwrap_or_default()).concat();
        bytes.try_into().ok().map(Self).ok_or_else(invalid)
    }
}
