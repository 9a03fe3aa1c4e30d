//! Reads the headers of IPv6 packets, and handles packets that exceed the path MTU (RFC 8200, RFC 4443). Uses no
//! I/O.

use std::net::Ipv6Addr;

use super::checksum;

/// Length of the fixed header.
pub(super) const HEADER: usize = 40;
/// The MTU that every link has to provide. Senders ignore reports of a smaller MTU.
pub(super) const MTU_MIN: usize = 1280;
/// Offset of the "next header" field in the fixed header. The next four constants are values of this field.
const NEXT: usize = 6;
const HOP_OPTIONS: u8 = 0;
const DESTINATION_OPTIONS: u8 = 60;
const FRAGMENT: u8 = 44;
const ICMP: u8 = 58;
/// Length of the fragment header, and of the header of ICMPv6.
const SHORT_HEADER: usize = 8;
/// The "more fragments" flag, which shares a field with the fragment offset.
const MORE_FRAGMENTS: usize = 1;
/// ICMPv6 types below this value are errors. An error is never answered with another error.
const FIRST_INFORMATIONAL: u8 = 128;

/// Whether a packet has the version number of IPv6.
pub(super) fn is_ipv6(packet: &[u8]) -> bool {
    packet.first().is_some_and(|first| first >> 4 == 6)
}

/// The source and destination of a packet; `None` if it is not IPv6.
pub(crate) fn ipv6_addresses(packet: &[u8]) -> Option<(Ipv6Addr, Ipv6Addr)> {
    let at = |place| packet.get(place..)?.first_chunk::<16>().copied().map(Ipv6Addr::from);
    at(8).zip(at(24)).filter(|_| is_ipv6(packet))
}

/// Finds the first header after the options. Returns the offset of that header, and the offset of the "next
/// header" field that holds its type.
pub(super) fn after_options(packet: &[u8]) -> Option<(usize, usize)> {
    let (mut start, mut next) = (HEADER, NEXT);
    while matches!(*packet.get(next)?, HOP_OPTIONS | DESTINATION_OPTIONS) {
        (next, start) = (start, start + 8 + usize::from(*packet.get(start + 1)?) * 8);
    }
    (start <= packet.len()).then_some((start, next))
}

/// Sets the payload length in the header.
pub(super) fn set_length(packet: &mut [u8]) {
    let length = u16::try_from(packet.len() - HEADER).unwrap_or_default();
    packet[4..6].copy_from_slice(&length.to_be_bytes());
}

/// The sum of the pseudo-header for the part of a packet that begins at `start`.
pub(super) fn pseudo_header(packet: &[u8], start: usize, protocol: u8) -> u16 {
    let length = u32::try_from(packet.len() - start).unwrap_or_default();
    checksum::fold(checksum::sum(&packet[8..HEADER]) + u32::from(protocol) + length)
}

/// Builds the ICMPv6 error "packet too big", as if the destination had sent the error. `most` is the path MTU.
/// Returns `None` if the packet has to be fragmented instead.
pub(super) fn too_big(packet: &[u8], most: usize) -> Option<Vec<u8>> {
    const KIND: [u8; 2] = [2, 0];
    let (start, next) = after_options(packet)?;
    let is_error = packet[next] == ICMP && *packet.get(start)? < FIRST_INFORMATIONAL;
    if packet.len() <= MTU_MIN || is_error || packet[next] == FRAGMENT {
        return None;
    }
    let mut answer = vec![0x60, 0, 0, 0, 0, 0, ICMP, 64];
    answer.extend(&packet[24..HEADER]);
    answer.extend(&packet[8..24]);
    answer.extend(KIND);
    answer.extend([0; 2]);
    answer.extend(u32::try_from(most.max(MTU_MIN)).ok()?.to_be_bytes());
    answer.extend(&packet[..MTU_MIN - HEADER - SHORT_HEADER]);
    set_length(&mut answer);
    let sum = pseudo_header(&answer, HEADER, ICMP);
    answer[HEADER + 2..HEADER + 4].copy_from_slice(&sum.to_be_bytes());
    checksum::write(&mut answer[HEADER..], 2);
    Some(answer)
}

/// Splits a packet into fragments of at most `most` bytes. If the packet is itself a fragment, the new fragments
/// keep its identification. Otherwise, they get the identification `id`.
pub(super) fn fragments(packet: &[u8], most: usize, id: u32) -> Option<Vec<Vec<u8>>> {
    let (start, next) = after_options(packet)?;
    let (repeated, rest) = packet.split_at(start);
    let (header, content) = match packet[next] {
        FRAGMENT => rest.split_first_chunk::<SHORT_HEADER>().map(|(own, rest)| (*own, rest))?,
        protocol => {
            let [a, b, c, d] = id.to_be_bytes();
            ([protocol, 0, 0, 0, a, b, c, d], rest)
        }
    };
    // The offset is a multiple of 8, and its last three bits are flags.
    let offset = usize::from(u16::from_be_bytes([header[2], header[3]]));
    let each = Some(most.checked_sub(start + SHORT_HEADER)? / 8 * 8).filter(|each| *each > 0)?;
    let count = content.len().div_ceil(each);
    let fragment = |(number, part): (usize, &[u8])| {
        let more = if number + 1 < count { MORE_FRAGMENTS } else { 0 };
        let offset = u16::try_from((offset + number * each) | more).ok()?;
        let mut fragment = [repeated, &header, part].concat();
        fragment[next] = FRAGMENT;
        fragment[start + 2..start + 4].copy_from_slice(&offset.to_be_bytes());
        set_length(&mut fragment);
        Some(fragment)
    };
    content.chunks(each).enumerate().map(fragment).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UDP: u8 = 17;

    fn packet(next: u8, content: &[u8]) -> Vec<u8> {
        let mut packet =
            [&[0x60, 0, 0, 0, 0, 0, next, 64][..], &[1; 16], &[2; 16], content].concat();
        set_length(&mut packet);
        packet
    }

    proptest! {
        #[test]
        fn fragments_of_fragments_are_small_and_have_everything(
            content in prop::collection::vec(any::<u8>(), 1..3000),
            first in 64..1500_usize, second in 64..1500_usize, has_options: bool,
        ) {
            let options = [UDP, 0, 1, 4, 0, 0, 0, 0];
            let (whole, start) = match has_options {
                true => (packet(HOP_OPTIONS, &[&options, &content[..]].concat()), 48),
                false => (packet(UDP, &content), HEADER),
            };
            let large = fragments(&whole, first, 7).unwrap();
            let all = large.iter().flat_map(|it| fragments(it, second, 8).unwrap());
            let all: Vec<_> = all.collect();
            let mut joined: Vec<u8> = Vec::new();
            for (number, one) in all.iter().enumerate() {
                prop_assert!(one.len() <= first.min(second));
                let length = u16::from_be_bytes([one[4], one[5]]);
                prop_assert_eq!(usize::from(length), one.len() - HEADER);
                let (at, next) = after_options(one).unwrap();
                prop_assert_eq!((at, one[next]), (start, FRAGMENT));
                let more = u16::from(number + 1 < all.len());
                let [high, low] = (u16::try_from(joined.len()).unwrap() | more).to_be_bytes();
                prop_assert_eq!(&one[start..start + 8], &[UDP, 0, high, low, 0, 0, 0, 7]);
                joined.extend(&one[start + 8..]);
            }
            prop_assert_eq!(joined, content);
        }
    }

    #[test]
    fn senders_learn_the_path_mtu_but_none_below_the_minimum() {
        let large = packet(UDP, &[7; 1380]);
        for (most, told) in [(1340, 1340_u32), (1220, 1280)] {
            let answer = too_big(&large, most).unwrap();
            assert_eq!((answer.len(), answer[HEADER]), (MTU_MIN, 2));
            assert_eq!(answer[44..48], told.to_be_bytes());
            assert_eq!(ipv6_addresses(&answer), Some(([2; 16].into(), [1; 16].into())));
            let sum = u32::from(pseudo_header(&answer, HEADER, ICMP));
            assert_eq!(checksum::fold(sum + checksum::sum(&answer[HEADER..])), u16::MAX);
        }
        let unanswered = [(UDP, 1240), (ICMP, 1380), (FRAGMENT, 1380)];
        for (next, length) in unanswered {
            assert_eq!(too_big(&packet(next, &vec![1; length]), 1220), None, "{next}");
        }
    }
}
