//! Subnets: ranges of IPv4 addresses with a common prefix.

use core::net::Ipv4Addr;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The number of bits in an address.
const WHOLE: u8 = 32;

/// The netmask of subnets with this prefix length.
pub fn mask(prefix: u8) -> Ipv4Addr {
    let rest = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
    Ipv4Addr::from(!rest)
}

/// A subnet, like `10.0.1.0/24`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subnet {
    first: Ipv4Addr,
    prefix: u8,
}

/// Why a text is not a subnet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseSubnetError {
    /// The text does not have the form of a subnet.
    #[error("\"{0}\" is not a subnet like 10.0.1.0/24")]
    Form(String),
    /// The address has bits set after the prefix.
    #[error("{given} is an address in a subnet, not a subnet: write {meant}")]
    Inside {
        /// The text.
        given: String,
        /// The subnet that contains the address.
        meant: Subnet,
    },
}

impl Subnet {
    /// All addresses.
    pub const ALL: Self = Self { first: Ipv4Addr::UNSPECIFIED, prefix: 0 };

    /// A subnet whose first address is known to be correct.
    pub(crate) const fn new(first: Ipv4Addr, prefix: u8) -> Self {
        Self { first, prefix }
    }

    /// The subnets with this prefix length that lie inside this subnet, in order.
    pub fn parts(self, prefix: u8) -> impl Iterator<Item = Self> {
        let (first, size) =
            (u64::from(u32::from(self.first)), 1_u64 << (WHOLE - prefix.min(WHOLE)));
        let part = move |number: u64| u32::try_from(first + number * size).ok();
        let count = self.size() / size;
        (0..count).filter_map(part).map(move |first| Self { first: first.into(), prefix })
    }

    /// The subnet with this prefix length that contains an address.
    pub fn around(address: Ipv4Addr, prefix: u8) -> Self {
        let prefix = prefix.min(WHOLE);
        Self { first: Ipv4Addr::from(u32::from(address) & u32::from(mask(prefix))), prefix }
    }

    /// The subnet with only this address.
    pub const fn one(address: Ipv4Addr) -> Self {
        Self { first: address, prefix: WHOLE }
    }

    /// Its first address.
    pub fn first(self) -> Ipv4Addr {
        self.first
    }

    /// Its last address, which is the broadcast address.
    pub fn last(self) -> Ipv4Addr {
        self.first | !mask(self.prefix)
    }

    /// The prefix length: the number of leading bits that the subnet's addresses have in common.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// The number of addresses in the subnet.
    pub fn size(self) -> u64 {
        1 << (WHOLE - self.prefix)
    }

    /// Whether the subnet contains an address.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        Self::around(address, self.prefix) == self
    }

    /// Whether the two subnets have an address in common.
    pub fn overlaps(self, other: Self) -> bool {
        let shorter = self.prefix.min(other.prefix);
        Self::around(self.first, shorter) == Self::around(other.first, shorter)
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.first, self.prefix))
    }
}

impl FromStr for Subnet {
    type Err = ParseSubnetError;

    fn from_str(text: &str) -> Result<Self, ParseSubnetError> {
        let parts = text.split_once('/').and_then(|(address, prefix)| {
            let is_plain = prefix.bytes().all(|byte| byte.is_ascii_digit());
            let prefix = prefix.parse().ok().filter(|prefix| is_plain && *prefix <= WHOLE)?;
            Some((address.parse().ok()?, prefix))
        });
        let (address, prefix) = parts.ok_or_else(|| ParseSubnetError::Form(text.to_owned()))?;
        let subnet = Self::around(address, prefix);
        if subnet.first != address {
            return Err(ParseSubnetError::Inside { given: text.to_owned(), meant: subnet });
        }
        Ok(subnet)
    }
}

impl Serialize for Subnet {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subnet {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_are_read_and_written_as_people_do() {
        for text in ["10.0.1.0/24", "0.0.0.0/0", "10.0.0.1/32", "172.16.0.0/12"] {
            assert_eq!(text.parse::<Subnet>().map(|it| it.to_string()).as_deref(), Ok(text));
        }
        for text in ["", "10.0.0.0", "10.0.0.0/33", "10.0.0.0/+8", "10.0.0/8", "fd00::/8", "a/8"] {
            assert_eq!(text.parse::<Subnet>(), Err(ParseSubnetError::Form(text.to_owned())));
        }
        let error = "10.0.1.7/24".parse::<Subnet>().expect_err("has host bits").to_string();
        assert!(error.ends_with("write 10.0.1.0/24"), "{error}");
    }

    #[test]
    fn subnets_contain_their_addresses_and_overlap_with_larger_ones() {
        let subnet = |text: &str| text.parse::<Subnet>().expect("a valid subnet");
        let small = subnet("10.0.1.0/24");
        assert!(small.contains([10, 0, 1, 255].into()) && !small.contains([10, 0, 2, 0].into()));
        assert_eq!((small.size(), Subnet::ALL.size()), (256, 1 << 32));
        for (other, overlaps) in
            [("10.0.0.0/16", true), ("10.0.1.128/25", true), ("10.0.2.0/24", false)]
        {
            assert_eq!(small.overlaps(subnet(other)), overlaps, "{other}");
            assert_eq!(subnet(other).overlaps(small), overlaps, "{other}");
        }
        let halves: Vec<String> = small.parts(25).map(|part| part.to_string()).collect();
        assert_eq!(halves, ["10.0.1.0/25", "10.0.1.128/25"]);
        assert_eq!([0, 8, 32].map(mask), [[0; 4], [255, 0, 0, 0], [255; 4]].map(Ipv4Addr::from));
    }
}
