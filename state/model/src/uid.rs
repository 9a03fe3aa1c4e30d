//! The uids of Kubernetes objects: ids that are shown as UUIDs if they were drawn for that.
//!
//! The bits of an id tell its form, so nothing more is stored, and older objects keep their uids.
//! Such an id has the bits of version 4, and starts with a checksum of the rest. That leaves 90 random bits.

use std::fmt;

use crate::fnv;
use crate::id::ObjectId;

/// The bits for the version and the variant, and their values (RFC 9562).
const FIXED: u128 = (0xf << 76) | (0b11 << 62);
const VERSION_4: u128 = (4 << 76) | (0b10 << 62);
/// The number of bits after the checksum.
const REST: u32 = 96;

/// The bits of an id, as Kubernetes' API shows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Uid(pub u128);

impl Uid {
    /// The id nearest to `bits` that is shown as a UUID.
    pub(crate) fn marked(bits: u128) -> Self {
        let rest = (bits & ((1 << REST) - 1) & !FIXED) | VERSION_4;
        Self((u128::from(fnv::hash32(rest.to_be_bytes())) << REST) | rest)
    }

    /// Whether version 0.13.0 or a later one has drawn the id.
    pub fn is_uuid(self) -> bool {
        self.0 & FIXED == VERSION_4 && Self::marked(self.0) == self
    }

    /// The inverse of `to_string`. A UUID from Kubernetes gives `None`.
    pub fn parse(text: &str) -> Option<Self> {
        let hex = || u128::from_str_radix(&text.replace('-', ""), 16).ok();
        let bits = text.parse().map(ObjectId::raw).ok().or_else(hex)?;
        Some(Self(bits)).filter(|it| it.to_string() == text)
    }

    /// The uid of an object that is derived from this one, and has no id.
    pub fn derived(self, suffix: impl fmt::Display) -> String {
        let text = format!("{self}-{suffix}");
        if self.is_uuid() { Self::marked(fnv::hash128(text.bytes())).to_string() } else { text }
    }
}

impl fmt::Display for Uid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_uuid() {
            return ObjectId::from_raw(self.0).fmt(f);
        }
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_new_ids_are_uuids_and_both_forms_are_read_back(bits: u128) {
            let (old, new) = (Uid(bits), Uid::marked(bits));
            prop_assert_eq!(old.to_string(), ObjectId::from_raw(bits).to_string());
            prop_assert_eq!(old.derived(1), format!("{old}-1"));
            prop_assert_ne!(new.derived(1), new.derived(2));
            for text in [new.to_string(), new.derived(1)] {
                prop_assert!(text.split('-').map(str::len).eq([8, 4, 4, 4, 12]));
                prop_assert!(&text[14..15] == "4" && "89ab".contains(&text[19..20]));
            }
            for uid in [old, new] {
                prop_assert_eq!(Uid::parse(&uid.to_string()), Some(uid));
            }
        }
    }

    #[test]
    fn a_uuid_from_kubernetes_is_no_id() {
        assert_eq!(Uid::parse("d9607e19-f88f-41e6-a518-42010a800195"), None);
    }

    /// Owner references store this text.
    #[test]
    fn the_text_of_a_uid_never_changes() {
        assert_eq!(Uid::marked(1).to_string(), "d9a92932-0000-4000-8000-000000000001");
    }
}
