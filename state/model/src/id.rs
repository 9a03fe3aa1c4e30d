//! Identifiers: 128 random bits each, one newtype per kind of object, printed as 25 base36 digits.
//!
//! The bits come from an [`IdSource`]; this module never generates randomness.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// Digits of the text form: 36^25 > 2^128.
pub const ID_LEN: usize = 25;

/// Why a text is not an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an id is {ID_LEN} characters of 0-9 and a-z")]
pub struct ParseIdError;

/// The source of new ids. The source is injected, so that a run can be replayed from a seed.
pub trait IdSource {
    /// 128 bits that have not been returned before.
    fn draw(&mut self) -> u128;
}

/// Writes `raw` as base36, left-padded to [`ID_LEN`] digits.
fn encode(mut raw: u128) -> [u8; ID_LEN] {
    let mut text = [b'0'; ID_LEN];
    // A division of 128 bits is slow, so each one yields twelve digits.
    const GROUP: u128 = 36_u128.pow(12);
    for digits in text.rchunks_mut(12) {
        let mut group = u64::try_from(raw % GROUP).expect("twelve digits fit 64 bits");
        raw /= GROUP;
        for digit in digits.iter_mut().rev() {
            *digit = DIGITS[usize::try_from(group % 36).expect("a remainder is below 36")];
            group /= 36;
        }
    }
    text
}

fn decode(text: &str) -> Result<u128, ParseIdError> {
    if text.len() != ID_LEN {
        return Err(ParseIdError);
    }
    text.bytes().try_fold(0u128, |raw, byte| {
        let digit = match byte {
            b'0'..=b'9' => byte - b'0',
            b'a'..=b'z' => byte - b'a' + 10,
            _ => return Err(ParseIdError),
        };
        raw.checked_mul(36).and_then(|raw| raw.checked_add(digit.into())).ok_or(ParseIdError)
    })
}

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String))]
        pub struct $name(u128);

        impl $name {
            /// Wraps 128 bits.
            pub const fn from_raw(raw: u128) -> Self {
                Self(raw)
            }

            /// The bits.
            pub const fn raw(self) -> u128 {
                self.0
            }

            /// A new id from `source`.
            pub fn draw(source: &mut dyn IdSource) -> Self {
                Self(source.draw())
            }

            /// The form of the id in Kubernetes' API.
            pub const fn uid(self) -> crate::uid::Uid { crate::uid::Uid(self.0) }
            /// The first twelve digits, as shown in lists.
            pub fn short(self) -> String {
                String::from_utf8_lossy(&encode(self.0)[..12]).into_owned()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let digits = encode(self.0);
                f.pad(std::str::from_utf8(&digits).map_err(|_ascii| fmt::Error)?)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                decode(text).map(Self)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if to.is_human_readable() { to.collect_str(self) } else { self.0.serialize(to) }
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                if from.is_human_readable() {
                    String::deserialize(from)?.parse().map_err(de::Error::custom)
                } else {
                    u128::deserialize(from).map(Self)
                }
            }
        }
    )*};
}

ids! {
    /// A cluster; generated at `swarm init`.
    ClusterId;
    /// A node: one key pair, one disk. Never reused.
    NodeId;
    /// A service.
    ServiceId;
    /// A task: one run of a program on one node.
    TaskId;
    /// A named object: a config, secret, volume, network or balancer.
    ObjectId;
    /// A client's request to change something; a retry has the same id.
    RequestId;
    /// A join token with a limited lifetime or number of uses.
    TokenId;
    /// The key with which managers seal secrets. The id reveals nothing about the key.
    SealingKeyId;
    /// A user or a service account.
    AccountId;
    /// A token, key or invitation of an account.
    CredentialId;
    /// A grant of a role.
    GrantId;
    /// One process of a node: each restart generates a new incarnation.
    Incarnation;
}

impl Incarnation {
    /// The incarnation of a node's process. `boot` is the *start number*, which increases each time the node
    /// starts. Copies of one data directory have the same start number, so the random value `drawn` distinguishes
    /// their processes.
    pub const fn of_boot(boot: u64, drawn: u64) -> Self {
        Self(((boot as u128) << 64) | drawn as u128)
    }

    /// The node's start number for this incarnation.
    pub const fn boot(self) -> u64 {
        (self.0 >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn text_form_round_trips(raw: u128) {
            let id = TaskId::from_raw(raw);
            prop_assert_eq!(id.to_string().len(), ID_LEN);
            prop_assert_eq!(id.to_string().parse(), Ok(id));
        }
    }

    #[test]
    fn text_that_is_no_id_is_refused() {
        for text in ["", "abc", "zzzzzzzzzzzzzzzzzzzzzzzzz", "ABCDEFGHIJKLMNOPQRSTUVWXY"] {
            assert_eq!(text.parse::<NodeId>(), Err(ParseIdError), "{text}");
        }
    }

    #[test]
    fn short_form_is_a_prefix() {
        let id = NodeId::from_raw(u128::MAX);
        assert!(id.to_string().starts_with(&id.short()));
        assert_eq!(id.short().len(), 12);
    }
}
