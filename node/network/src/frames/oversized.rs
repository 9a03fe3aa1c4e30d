//! Handles a packet that exceeds the path MTU as a router does: the packet is fragmented or refused (RFC 791, RFC
//! 1191). Pure.
//!
//! TCP data does not need this module, because it can be segmented to any size.

use super::packet::{NEEDS_SUM, TCP, transport, word};
use super::{checksum, ipv6};
use crate::kernel::TUN_HEADER;

const HEADER: usize = 20;
/// The flags that share a field with the fragment offset in the IPv4 header.
const MORE_FRAGMENTS: u16 = 0x2000;
const DONT_FRAGMENT: u16 = 0x4000;
const ICMP: u8 = 1;
/// The ICMP types of echo reply and echo request. All other types count as ICMP errors, and an ICMP error is never
/// answered with another error.
const ECHOES: [u8; 2] = [0, 8];

/// What to do with a packet that is too large.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Oversized {
    /// Drop the packet, and send this ICMP error with the path MTU to its sender.
    Refusal(Vec<u8>),
    /// Send these fragments instead.
    Fragments(Vec<Vec<u8>>),
}

/// Decides what to do with a packet of more than `most` bytes; `None` if the packet is TCP or invalid. `id` is the
/// identification for IPv6 fragments, because an IPv6 packet has no identification of its own.
pub(crate) fn oversized(
    header: [u8; TUN_HEADER],
    packet: &[u8],
    most: usize,
    id: u32,
) -> Option<Oversized> {
    if ipv6::is_ipv6(packet) {
        transport(packet).filter(|(_, protocol)| *protocol != TCP)?;
        // IPv6 routers do not fragment. However, every IPv6 link has to carry packets of up to 1,280 bytes, so
        // such packets are fragmented here if the path MTU is smaller.
        let split =
            || ipv6::fragments(&summed(header, packet)?, most, id).map(Oversized::Fragments);
        return ipv6::too_big(packet, most).map(Oversized::Refusal).or_else(split);
    }
    let start = usize::from(packet.first()? & 15) * 4;
    let content = packet.get(start..).filter(|_| start >= HEADER)?;
    let offset = u16::from_be_bytes([packet[6], packet[7]]);
    let is_error = packet[9] == ICMP && !ECHOES.contains(content.first()?);
    match packet[9] {
        TCP => None,
        _ if offset & DONT_FRAGMENT != 0 => {
            (!is_error).then(|| Oversized::Refusal(refusal(packet, most)))
        }
        _ => fragments(header, packet, start, most).map(Oversized::Fragments),
    }
}

/// The ICMP error "fragmentation needed", as if the destination had sent it.
fn refusal(packet: &[u8], most: usize) -> Vec<u8> {
    const QUOTED: usize = 68;
    const KIND: [u8; 2] = [3, 4];
    let quoted = &packet[..packet.len().min(QUOTED)];
    let length = u16::try_from(HEADER + 8 + quoted.len()).unwrap_or_default();
    let most = u16::try_from(most).unwrap_or(u16::MAX);
    let mut answer = vec![0x45, 0];
    answer.extend(length.to_be_bytes());
    answer.extend([0, 0, 0x40, 0, 64, ICMP, 0, 0]);
    answer.extend(&packet[16..20]);
    answer.extend(&packet[12..16]);
    checksum::write(&mut answer, 10);
    answer.extend(KIND);
    answer.extend([0; 4]);
    answer.extend(most.to_be_bytes());
    answer.extend(quoted);
    checksum::write(&mut answer[HEADER..], 2);
    answer
}

/// The packet with its checksum filled in. The kernel leaves that work to the device (checksum offload).
fn summed(header: [u8; TUN_HEADER], packet: &[u8]) -> Option<Vec<u8>> {
    let mut whole = packet.to_vec();
    if header[0] & NEEDS_SUM != 0 {
        let (from, at) = (word(&header, 6), word(&header, 8));
        let summed = whole.get_mut(from..).filter(|rest| rest.len() >= at + 2)?;
        checksum::write(summed, at);
    }
    Some(whole)
}

fn fragments(
    header: [u8; TUN_HEADER],
    packet: &[u8],
    start: usize,
    most: usize,
) -> Option<Vec<Vec<u8>>> {
    let whole = summed(header, packet)?;
    // Fragment offsets are multiples of 8.
    let each = (most - HEADER) / 8 * 8;
    let offset = u16::from_be_bytes([packet[6], packet[7]]);
    let content = &whole[start..];
    let count = content.len().div_ceil(each);
    let fragment = |(number, part): (usize, &[u8])| {
        // Leave out the IP options, which only concern routers.
        let mut fragment = [&[0x45], &whole[1..HEADER], part].concat();
        let length = u16::try_from(fragment.len()).unwrap_or_default();
        let passed = u16::try_from(number * each / 8).unwrap_or_default();
        let more = if number + 1 < count { MORE_FRAGMENTS } else { 0 };
        fragment[2..4].copy_from_slice(&length.to_be_bytes());
        fragment[6..8].copy_from_slice(&((offset + passed) | more).to_be_bytes());
        fragment[10..12].fill(0);
        checksum::write(&mut fragment[..HEADER], 10);
        fragment
    };
    Some(content.chunks(each).enumerate().map(fragment).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UDP: u8 = 17;

    /// A packet with a valid header, and with this protocol, fragment offset and content.
    fn packet(protocol: u8, offset: u16, content: &[u8]) -> Vec<u8> {
        let mut packet = vec![0x45, 0, 0, 0, 1, 2, 0, 0, 64, protocol, 0, 0];
        packet.extend([10, 0, 0, 1, 10, 0, 0, 2]);
        packet.extend(content);
        let length = u16::try_from(packet.len()).unwrap();
        packet[2..4].copy_from_slice(&length.to_be_bytes());
        packet[6..8].copy_from_slice(&offset.to_be_bytes());
        checksum::write(&mut packet[..HEADER], 10);
        packet
    }

    fn is_summed(bytes: &[u8]) -> bool {
        checksum::fold(checksum::sum(bytes)) == u16::MAX
    }

    proptest! {
        #[test]
        fn fragments_are_small_and_have_everything(
            content in prop::collection::vec(any::<u8>(), 8..3000), most in 68..1500_usize, start in 0..100_u16,
        ) {
            // The UDP checksum is at byte 6 of the UDP header. The kernel offloads the checksum to the device.
            let mut header = [0; TUN_HEADER];
            (header[0], header[6], header[8]) = (NEEDS_SUM, 20, 6);
            let whole = packet(UDP, start, &content);
            let decided = oversized(header, &whole, most, 0);
            let Some(Oversized::Fragments(all)) = decided else { panic!() };
            let mut joined = Vec::new();
            for (number, one) in all.iter().enumerate() {
                prop_assert!(one.len() <= most && is_summed(&one[..HEADER]));
                let offset = u16::from_be_bytes([one[6], one[7]]);
                prop_assert_eq!(offset & MORE_FRAGMENTS != 0, number + 1 < all.len());
                prop_assert_eq!(usize::from((offset & !MORE_FRAGMENTS) - start) * 8, joined.len());
                joined.extend(&one[HEADER..]);
            }
            // With offloading, the kernel writes the sum of the pseudo-header into the checksum field. The test
            // therefore treats the field's original value as that sum.
            let addresses = u32::from(u16::from_be_bytes([content[6], content[7]]));
            prop_assert_eq!(checksum::fold(checksum::sum(&joined) + addresses), u16::MAX);
            joined[6..8].copy_from_slice(&content[6..8]);
            prop_assert_eq!(joined, content);
        }

        #[test]
        fn any_packet_is_treated(header: [u8; TUN_HEADER], mut packet in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Some(first) = packet.first_mut() {
                *first = 0x40 | *first & 0x2f;
            }
            oversized(header, &packet, 68, 0);
        }
    }

    #[test]
    fn a_packet_that_must_stay_whole_is_refused_with_the_right_size() {
        let large = packet(UDP, DONT_FRAGMENT, &[7; 1400]);
        let Some(Oversized::Refusal(answer)) = oversized([0; TUN_HEADER], &large, 1200, 0) else {
            panic!()
        };
        assert!(is_summed(&answer[..HEADER]) && is_summed(&answer[HEADER..]));
        assert_eq!((&answer[12..16], &answer[16..20]), (&large[16..20], &large[12..16]));
        assert_eq!((answer[20], answer[21], &answer[26..28]), (3, 4, &1200_u16.to_be_bytes()[..]));
        assert_eq!(answer[28..], large[..68]);
        let error = packet(ICMP, DONT_FRAGMENT, &[3; 1400]);
        assert_eq!(oversized([0; TUN_HEADER], &error, 1200, 0), None);
        assert_eq!(
            oversized([0; TUN_HEADER], &packet(TCP, DONT_FRAGMENT, &[0; 1400]), 1200, 0),
            None
        );
    }
}
