//! Names of services, configs and other objects.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The longest name, in characters (a DNS label).
pub const NAME_MAX: usize = 63;
/// The name of a service, config or other object: letters, digits, `-`, `_` and `.`, starting and ending with a
/// letter or digit. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String))]
pub struct Name(Text);

/// The longest name that needs no allocation.
const SHORT: usize = 22;

/// Each write copies and compares dozens of names in an index, so most of them are stored without a pointer.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Text {
    /// The length, and the bytes followed by zeros.
    Short(u8, [u8; SHORT]),
    Long(Arc<str>),
}

impl Text {
    fn new(text: &str) -> Self {
        let Some(length) = u8::try_from(text.len()).ok().filter(|_| text.len() <= SHORT) else {
            return Self::Long(text.into());
        };
        let mut bytes = [0; SHORT];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Self::Short(length, bytes)
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(length, bytes) => &bytes[..usize::from(*length)],
            Self::Long(text) => text.as_bytes(),
        }
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Text::Short(_, one), Text::Short(_, another)) = (&self.0, &other.0) else {
            return self.0.bytes().cmp(other.0.bytes());
        };
        // No name contains a zero, so the padded bytes have the same order. Two overlapping numbers cover them.
        const { assert!(16 <= SHORT && SHORT <= 24) };
        let numbers = |it: &[u8; SHORT]| {
            (
                it.first_chunk().copied().map(u128::from_be_bytes),
                it.last_chunk().copied().map(u64::from_be_bytes),
            )
        };
        numbers(one).cmp(&numbers(another))
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Why a text is not a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{text}\" is not a valid name: use 1 to {NAME_MAX} letters, digits, '-', '_' or '.', \
     starting and ending with a letter or digit"
)]
pub struct ParseNameError {
    /// The given text, cut to a printable length.
    pub text: String,
}

impl Name {
    /// A lower bound for ranges. It is not a valid name.
    pub(crate) fn before_all() -> Self {
        Self(Text::new(""))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.0.bytes()).expect("the bytes are those of a text")
    }
}

impl FromStr for Name {
    type Err = ParseNameError;

    fn from_str(text: &str) -> Result<Self, ParseNameError> {
        let edge = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let valid = text.len() <= NAME_MAX
            && edge(text.bytes().next())
            && edge(text.bytes().last())
            && text.bytes().all(inner);
        if valid {
            Ok(Self(Text::new(text)))
        } else {
            Err(ParseNameError { text: text.chars().take(NAME_MAX + 1).collect() })
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_names_keep_their_text_and_its_order() {
        let texts = ["a".into(), "a".repeat(SHORT), "a".repeat(SHORT + 1), "ab".into(), "b".into()];
        let names = texts.each_ref().map(|it: &String| it.parse::<Name>().expect("valid"));
        assert_eq!(names.each_ref().map(Name::to_string), texts);
        assert!(names.is_sorted_by(|one, next| one < next));
    }

    #[test]
    fn each_position_of_a_name_counts_for_its_order() {
        let texts =
            (0..SHORT + 2).flat_map(|at| ["0z", "a", "b", "b0"].map(|end| "a".repeat(at) + end));
        let names = Vec::from_iter(texts.map(|it| it.parse::<Name>().expect("valid")));
        for (one, other) in names.iter().flat_map(|one| names.iter().map(move |it| (one, it))) {
            assert_eq!(one.cmp(other), one.as_str().cmp(other.as_str()), "{one} {other}");
        }
    }

    #[test]
    fn names_follow_the_rule() {
        for good in ["web", "a", "web-1", "a_b.c", "9lives", &"x".repeat(63)] {
            assert!(good.parse::<Name>().is_ok(), "{good}");
        }
        for bad in ["", "-web", "web-", "a b", "a/b", "ü", ".x", &"x".repeat(64), "a\n"] {
            assert!(bad.parse::<Name>().is_err(), "{bad}");
        }
    }
}
