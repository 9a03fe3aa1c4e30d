//! Ranges of addresses from CIDR notation.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarm_model::traffic::AddressRange;

/// The reason for a text that [`parse`] refuses.
pub(crate) const NO_CIDR: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(it) => it.to_bits().into(),
        IpAddr::V6(it) => it.to_bits(),
    }
}

/// A range in the family of the address `like`.
fn range(like: IpAddr, first: u128, last: u128) -> AddressRange {
    let [first, last] = [first, last].map(|it| match u32::try_from(it) {
        Ok(short) if like.is_ipv4() => Ipv4Addr::from(short).into(),
        Ok(_) | Err(_) => Ipv6Addr::from(it).into(),
    });
    AddressRange { first, last }
}

pub(crate) fn parse(text: &str) -> Option<AddressRange> {
    let (address, prefix) = text.split_once('/').filter(|it| !it.1.starts_with('+'))?;
    let address: IpAddr = address.parse().ok()?;
    let width: u32 = if address.is_ipv4() { 32 } else { 128 };
    let rest = u128::MAX.checked_shr(128 - width.checked_sub(prefix.parse().ok()?)?).unwrap_or(0);
    Some(range(address, bits(address) & !rest, bits(address) | rest))
}

/// The parts of `whole` around the `holes`, which lie inside of it.
pub(super) fn without(whole: AddressRange, mut holes: Vec<AddressRange>) -> Vec<AddressRange> {
    holes.sort_unstable();
    let (mut next, mut parts) = (bits(whole.first), Vec::new());
    for hole in holes {
        if bits(hole.first) > next {
            parts.push(range(whole.first, next, bits(hole.first) - 1));
        }
        if hole.last == whole.last {
            return parts;
        }
        next = next.max(bits(hole.last) + 1);
    }
    parts.push(range(whole.first, next, bits(whole.last)));
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_may_overlap_and_touch_the_ends() {
        let all =
            |text: &str| text.split_whitespace().map(|it| parse(it).unwrap()).collect::<Vec<_>>();
        for (whole, holes, expect) in [
            ("10.0.0.9/24", "", "10.0.0.0/24"),
            ("10.0.0.0/24", "10.0.0.65/32 10.0.0.64/26", "10.0.0.0/26 10.0.0.128/25"),
            ("0.0.0.0/0", "128.0.0.0/1 0.0.0.0/1", ""),
            ("::/0", "8000::/1", "::/1"),
        ] {
            assert_eq!(without(all(whole)[0], all(holes)), all(expect), "{whole} without {holes}");
        }
        assert_eq!(["10.0.0.0", "10.0.0.0/33", "::/129", "10.0.0.0/+8"].map(parse), [None; 4]);
    }
}
