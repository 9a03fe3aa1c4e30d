//! The hashes that `htpasswd` writes. The first form of crypt(3) is refused: it reads only eight characters.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use sha_crypt::{PasswordVerifier as _, ShaCrypt};

/// The most costly hashes. Each takes about a second on a small board, and all routes share one thread for them.
const BCRYPT_COST_MAX: u32 = 13;
const ROUNDS_MAX: u32 = 200_000;
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

#[derive(Clone)]
pub(super) struct Hash {
    kind: Kind,
    text: String,
}

#[derive(Clone, Copy)]
enum Kind {
    Bcrypt,
    ShaCrypt,
    /// With the text that begins the hash.
    Md5(&'static str),
    Sha1,
}

impl Hash {
    /// The error says what is wrong, and does not quote the hash.
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let is_sha = |id, salt: &str, rest: &str| {
            salt.len() <= 16 && rest.len() == if id == "5" { 43 } else { 86 }
        };
        let kind = match Vec::from_iter(text.split('$'))[..] {
            ["", "2a" | "2b" | "2y", cost, rest] if (cost.len(), rest.len()) == (2, 53) => {
                match cost.parse() {
                    Ok(4..=BCRYPT_COST_MAX) => Kind::Bcrypt,
                    _ => {
                        return Err(format!(
                            "the cost of bcrypt must be from 4 to {BCRYPT_COST_MAX}"
                        ));
                    }
                }
            }
            ["", id @ ("5" | "6"), rounds, salt, rest] if is_sha(id, salt, rest) => {
                match rounds.strip_prefix("rounds=").map(str::parse) {
                    Some(Ok(1_000..=ROUNDS_MAX)) => Kind::ShaCrypt,
                    _ => return Err(format!("the rounds must be from 1000 to {ROUNDS_MAX}")),
                }
            }
            ["", id @ ("5" | "6"), salt, rest]
                if is_sha(id, salt, rest) && !salt.starts_with("rounds=") =>
            {
                Kind::ShaCrypt
            }
            ["", "apr1", salt, rest] if salt.len() <= 8 && rest.len() == 22 => Kind::Md5("$apr1$"),
            ["", "1", salt, rest] if salt.len() <= 8 && rest.len() == 22 => Kind::Md5("$1$"),
            [whole] if whole.starts_with("{SHA}") && whole.len() == 33 => Kind::Sha1,
            _ => return Err("the hash has an unknown or unsafe form; use htpasswd -B".to_owned()),
        };
        Ok(Self { kind, text: text.to_owned() })
    }

    /// Blocks for as long as the hash is meant to.
    pub(super) fn verify(&self, password: &[u8]) -> bool {
        let text = self.text.as_str();
        let computed = match self.kind {
            Kind::Bcrypt => return bcrypt::verify(password, text).unwrap_or(false),
            Kind::ShaCrypt => return ShaCrypt::default().verify_password(password, text).is_ok(),
            Kind::Md5(magic) => {
                md5_crypt(password, magic, text.split('$').nth(2).unwrap_or_default())
            }
            Kind::Sha1 => {
                format!("{{SHA}}{}", STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password)))
            }
        };
        // The time of this comparison tells nothing about the stored hash.
        digest(&SHA256, computed.as_bytes()).as_ref() == digest(&SHA256, text.as_bytes()).as_ref()
    }
}

/// Poul-Henning Kamp's md5crypt, which Apache uses with another `magic`.
fn md5_crypt(password: &[u8], magic: &str, salt: &str) -> String {
    let alternate =
        Md5::new().chain_update(password).chain_update(salt).chain_update(password).finalize();
    let mut first = Md5::new().chain_update(password).chain_update(magic).chain_update(salt);
    password.chunks(16).for_each(|chunk| first.update(&alternate[..chunk.len()]));
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        first.update(if password.len() >> bit & 1 == 1 { &[0] } else { &password[..1] });
    }

    let mut sum = first.finalize();
    for round in 0..1_000 {
        let (before, after) =
            if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        let salt = if round % 3 == 0 { "" } else { salt };
        let middle = if round % 7 == 0 { &[] } else { password };
        sum = Md5::new()
            .chain_update(before)
            .chain_update(salt)
            .chain_update(middle)
            .chain_update(after)
            .finalize();
    }

    let mut text = format!("{magic}{salt}$");
    for group in [&[0, 6, 12][..], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]] {
        let value = group.iter().fold(0, |value, at| value << 8 | usize::from(sum[*at]));
        text.extend((0..=group.len()).map(|place| char::from(ALPHABET[value >> (6 * place) & 63])));
    }
    text
}
