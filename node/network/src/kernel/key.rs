//! The types of the keys of nftables sets.
//!
//! The kernel only stores these types. `nft` needs them to print a set in a form that it can load again.

/// The size of an interface name, with the zeros that pad it.
const NAME_BYTES: usize = 16;

/// The type of one field of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyField {
    /// An IPv4 address.
    Address,
    /// The protocol above IP.
    Protocol,
    /// A port of TCP or UDP.
    Port,
    /// An interface name, as [`interface_name`] encodes it.
    Name,
}

impl KeyField {
    /// The number of the type in `nft` (`ipv4_addr`, `inet_proto`, `inet_service`, `ifname`), and its bytes.
    fn number_and_length(self) -> (u32, u32) {
        match self {
            Self::Address => (7, 4),
            Self::Protocol => (12, 1),
            Self::Port => (13, 2),
            Self::Name => (41, 16),
        }
    }
}

/// The number of the type of a key with these fields. Each field takes six bits.
pub(super) fn key_type(fields: &[KeyField]) -> u32 {
    fields.iter().fold(0, |all, field| all << 6 | field.number_and_length().0)
}

/// The length of a key in bytes. If the key has several fields, each field fills whole 4-byte registers.
pub(super) fn key_length(fields: &[KeyField]) -> u32 {
    let unit = if fields.len() > 1 { 4 } else { 1 };
    fields.iter().map(|field| field.number_and_length().1.next_multiple_of(unit)).sum()
}

/// Encodes an interface name as the kernel loads it into registers.
pub(crate) fn interface_name(name: &str) -> Vec<u8> {
    let mut bytes = name.as_bytes().to_vec();
    bytes.resize(NAME_BYTES, 0);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_types_and_lengths_that_nft_uses() {
        use KeyField::{Address, Name, Port, Protocol};
        let of = |fields: &[KeyField]| (key_type(fields), key_length(fields));
        assert_eq!(of(&[Port]), (13, 2));
        assert_eq!(of(&[Address, Port]), (0x1cd, 8));
        assert_eq!(of(&[Protocol, Port, Address]), (0xc347, 12));
        assert_eq!(of(&[Name, Name]), (0xa69, 32));
    }
}
