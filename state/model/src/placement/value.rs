//! Compares a node's value with a rule's value, as words, addresses or networks.

use core::net::IpAddr;

/// The brackets around an IPv6 address that is followed by a port.
pub(super) const BRACKETS: [char; 2] = ['[', ']'];

/// Whether a node's value equals the rule's value, or is an address in the rule's network.
pub(super) fn is_same(is_address: bool, actual: &str, value: &str) -> bool {
    let within = || {
        let address = actual.parse().ok();
        network(is_address, value).zip(address).is_some_and(|(network, it)| is_within(it, network))
    };
    is_equal(is_address, actual, value) || within()
}

/// Whether two texts are the same value. Case is ignored, as in Docker, and an address may be written in several
/// ways.
fn is_equal(is_address: bool, one: &str, other: &str) -> bool {
    let address = |text: &str| text.trim_matches(BRACKETS).parse::<IpAddr>().ok();
    one.eq_ignore_ascii_case(other)
        || is_address && address(one).is_some_and(|one| address(other) == Some(one))
}

/// Parses `value` as a subnet such as `10.0.0.0/8`. Returns `None` if it is not one, or if the attribute is not
/// `node.ip`.
pub(super) fn network(is_address: bool, value: &str) -> Option<(IpAddr, u32)> {
    let (base, bits) = value.split_once('/')?;
    let (base, bits): (IpAddr, u32) = (base.parse().ok()?, bits.parse().ok()?);
    let most = if base.is_ipv4() { 32 } else { 128 };
    (is_address && bits <= most).then_some((base, bits))
}

/// Whether the first `bits` bits of both addresses are equal.
fn is_within(address: IpAddr, (base, bits): (IpAddr, u32)) -> bool {
    match (address, base) {
        (IpAddr::V4(address), IpAddr::V4(base)) => {
            let mask = u32::MAX.checked_shl(32 - bits).unwrap_or(0);
            address.to_bits() & mask == base.to_bits() & mask
        }
        (IpAddr::V6(address), IpAddr::V6(base)) => {
            let mask = u128::MAX.checked_shl(128 - bits).unwrap_or(0);
            address.to_bits() & mask == base.to_bits() & mask
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => false,
    }
}
