//! Cuts large TCP segments into frames, and joins them again. Pure.
//!
//! The kernel passes TCP data of up to 64 KiB as one packet, without a checksum of the payload (segmentation
//! offload). After cutting, each frame holds a complete IP packet, so a lost frame costs only one segment. Four
//! bytes before the packet tell the receiver how to join the frames, and where the checksum belongs. The checksum
//! of the payload is never computed.

use std::net::Ipv4Addr;

use super::{checksum, ipv6};
use crate::kernel::TUN_HEADER;

/// Length of the [`Offload`] before each packet.
pub(crate) const OFFLOAD_LENGTH: usize = 4;
/// The MTU of containers.
const MTU: usize = 1420;
/// Maximum size of a packet that is joined from several frames.
const JOINED_MAX: usize = 65_500;
/// The minimum length of an IPv4 header, and of a TCP header.
const SHORTEST: usize = 20;
pub(super) const TCP: u8 = 6;
/// The kernel's `VIRTIO_NET_HDR_F_NEEDS_CSUM`.
pub(super) const NEEDS_SUM: u8 = 1;
/// The kernel's `VIRTIO_NET_HDR_GSO_TCPV4`.
const TCP_SEGMENTS: u8 = 1;
/// The kernel's `VIRTIO_NET_HDR_GSO_TCPV6`.
const IPV6_TCP_SEGMENTS: u8 = 4;
/// In [`Offload::flags`]: this frame continues the packet of the frame before it.
const CONTINUES: u8 = 0x80;
/// The offset of the flags in the TCP header.
const TCP_FLAGS: usize = 13;
/// The TCP flags that only the last segment has: FIN and PSH.
const LAST_ONLY: u8 = 0b1001;

/// The source and destination of a packet; `None` if it is not IPv4.
pub(crate) fn addresses(packet: &[u8]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (header, _) = packet.split_first_chunk::<SHORTEST>()?;
    let at = |place: usize| {
        Ipv4Addr::new(header[place], header[place + 1], header[place + 2], header[place + 3])
    };
    (header[0] >> 4 == 4).then(|| (at(12), at(16)))
}

/// The length of the IP header including its options, and the number of the transport protocol; `None` if the
/// header is invalid.
pub(super) fn transport(packet: &[u8]) -> Option<(usize, u8)> {
    if ipv6::is_ipv6(packet) {
        return ipv6::after_options(packet).map(|(start, next)| (start, packet[next]));
    }
    let first = *packet.first()?;
    let start = usize::from(first & 15) * 4;
    (first >> 4 == 4 && (SHORTEST..=packet.len()).contains(&start)).then(|| (start, packet[9]))
}

/// The kind of segmentation offload for a TCP packet.
fn segments(packet: &[u8]) -> u8 {
    if ipv6::is_ipv6(packet) { IPV6_TCP_SEGMENTS } else { TCP_SEGMENTS }
}

/// The four bytes before the packet in a frame: the state of checksum and segmentation offload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Offload {
    flags: u8,
    /// Length of the headers of a TCP segment; 0 for other packets.
    headers: u8,
    /// The start of the checksummed part, and the offset of the checksum in it.
    sum_start: u8,
    sum_offset: u8,
}

impl Offload {
    fn to_bytes(self) -> [u8; OFFLOAD_LENGTH] {
        [self.flags, self.headers, self.sum_start, self.sum_offset]
    }

    /// Splits the content of a frame into offload data and packet. Both are validated, because the sender may be
    /// compromised.
    fn split(content: &[u8]) -> Option<(Self, &[u8])> {
        let (&[flags, headers, sum_start, sum_offset], packet) = content.split_first_chunk()?;
        let offload = Self { flags, headers, sum_start, sum_offset };
        let (start, offset) = (usize::from(sum_start), usize::from(sum_offset));
        let (address_part, _) = transport(packet)?;
        let has_sum =
            flags & NEEDS_SUM == 0 || start >= address_part && start + offset + 2 <= packet.len();
        let is_valid = has_sum && (headers == 0 || offload.fit_segment(packet));
        is_valid.then_some((offload, packet))
    }

    /// Whether the packet is a TCP segment with data, and matches this header length and checksum position.
    fn fit_segment(self, packet: &[u8]) -> bool {
        let start = usize::from(self.sum_start);
        let data = packet.get(start + 12).map_or(0, |byte| usize::from(byte >> 4) * 4);
        self.flags & NEEDS_SUM != 0
            && transport(packet) == Some((start, TCP))
            && self.sum_offset == 16
            && data >= SHORTEST
            && usize::from(self.headers) == start + data
            && packet.len() > usize::from(self.headers)
    }
}

/// The little-endian 16-bit field at offset `at` of the TUN header.
pub(super) fn word(header: &[u8; TUN_HEADER], at: usize) -> usize {
    usize::from(u16::from_le_bytes([header[at], header[at + 1]]))
}

/// Splits a packet of the TUN device into frames, and passes the content of each frame to `send` in two parts. All
/// frames but the last have the same length. TCP data is cut into packets of at most `most` bytes. A container can
/// send any header, so large packets with invalid headers are dropped.
pub(crate) fn cut(
    header: [u8; TUN_HEADER],
    packet: &[u8],
    most: usize,
    mut send: impl FnMut([&[u8]; 2]),
) {
    let byte = |value: usize| u8::try_from(value).unwrap_or_default();
    let Some((start, protocol)) = transport(packet) else { return };
    if header[1] == 0 && (packet.len() <= most || protocol != TCP) {
        let (sum_start, sum_offset) = (byte(word(&header, 6)), byte(word(&header, 8)));
        let offload = Offload { flags: header[0] & NEEDS_SUM, headers: 0, sum_start, sum_offset };
        return send([&offload.to_bytes(), packet]);
    }
    let Some(&length) = packet.get(start + 12) else { return };
    let headers = start + usize::from(length >> 4) * 4;
    let offload = Offload {
        flags: NEEDS_SUM,
        headers: byte(headers),
        sum_start: byte(start),
        sum_offset: 16,
    };
    let size = most.saturating_sub(headers);
    if header[1] & !segments(packet) != 0 || size == 0 || !offload.fit_segment(packet) {
        return;
    }
    let (head, payload) = packet.split_at(headers);
    let mut head = [&offload.to_bytes()[..], head].concat();
    let tcp = OFFLOAD_LENGTH + start;
    let sequence = |head: &[u8]| {
        u32::from_be_bytes([head[tcp + 4], head[tcp + 5], head[tcp + 6], head[tcp + 7]])
    };
    let (first, flags) = (sequence(&head), head[tcp + TCP_FLAGS]);
    let count = payload.len().div_ceil(size);
    for (number, part) in payload.chunks(size).enumerate() {
        let passed = u32::try_from(number * size).unwrap_or_default();
        head[tcp + 4..tcp + 8].copy_from_slice(&first.wrapping_add(passed).to_be_bytes());
        let is_last = number + 1 == count;
        head[tcp + TCP_FLAGS] = if is_last { flags } else { flags & !LAST_ONLY };
        head[0] = offload.flags | if number == 0 { 0 } else { CONTINUES };
        send([&head, part]);
    }
}

/// A packet on its way to the TUN device. The packet arrived in one frame, or is joined from several frames.
#[derive(Debug, Default)]
pub(crate) struct Joined {
    packet: Vec<u8>,
    offload: Offload,
    /// Payload length of the first segment. Later segments must not be longer.
    size: usize,
    /// The ticket number and the counter that the next frame must have in order to continue this packet. Both are
    /// in the frame's header: the ticket number identifies the sender, and the counter numbers the sender's
    /// frames.
    next: (u32, u64),
    /// Whether nothing more can be appended: a shorter segment has arrived, or the packet is not a TCP segment.
    is_complete: bool,
}

impl Joined {
    /// Adds the content of a frame that has been decrypted and authenticated. Complete packets go to `give`, with
    /// the header for the TUN device. Invalid contents are ignored.
    pub(crate) fn add(
        &mut self,
        (ticket, counter): (u32, u64),
        content: &[u8],
        give: &mut impl FnMut([u8; TUN_HEADER], &[u8]),
    ) {
        if self.append((ticket, counter), content) {
            return;
        }
        let Some((offload, packet)) = Offload::split(content) else { return };
        self.finish(give);
        self.packet.extend_from_slice(packet);
        self.offload = offload;
        (self.size, self.is_complete) =
            (packet.len() - usize::from(offload.headers), offload.headers == 0);
        self.next = (ticket, counter.wrapping_add(1));
    }

    /// Adds the payload of a frame if it continues the packet, and returns whether it does. The addresses in such
    /// a frame are not used, so they need no check.
    pub(crate) fn append(&mut self, (ticket, counter): (u32, u64), content: &[u8]) -> bool {
        let Some((offload, packet)) = Offload::split(content) else { return false };
        let headers = usize::from(offload.headers);
        let payload = &packet[headers..];
        let fits = self.packet.len() + payload.len() < JOINED_MAX && payload.len() <= self.size;
        let continues = offload.flags & CONTINUES != 0
            && self.next == (ticket, counter)
            && offload.headers == self.offload.headers
            && offload.sum_start == self.offload.sum_start;
        if !continues || !fits || self.is_complete || self.packet.is_empty() {
            return false;
        }
        self.packet.extend_from_slice(payload);
        let flags = usize::from(offload.sum_start) + TCP_FLAGS;
        self.packet[flags] |= packet[flags];
        self.is_complete = payload.len() < self.size;
        self.next = (ticket, counter.wrapping_add(1));
        true
    }

    /// Passes the pending packet to `give`, if there is one.
    pub(crate) fn finish(&mut self, give: &mut impl FnMut([u8; TUN_HEADER], &[u8])) {
        if self.packet.is_empty() {
            return;
        }
        let Offload { flags, headers, sum_start, sum_offset } = self.offload;
        let mut header = [0; TUN_HEADER];
        if flags & NEEDS_SUM != 0 {
            (header[0], header[6], header[8]) = (NEEDS_SUM, sum_start, sum_offset);
        }
        if headers > 0 {
            // The MTU of the containers' network may be smaller than the MTU of the path between the nodes.
            let size = self.size.min(MTU - usize::from(headers));
            if self.packet.len() > usize::from(headers) + size {
                let size = u16::try_from(size).unwrap_or_default().to_le_bytes();
                (header[1], header[2], header[4], header[5]) =
                    (segments(&self.packet), headers, size[0], size[1]);
            }
            complete(&mut self.packet, usize::from(sum_start), usize::from(sum_offset));
        }
        give(header, &self.packet);
        self.packet.clear();
    }
}

/// Sets the length and the checksum of the IP header. Writes the sum of the pseudo-header to the TCP checksum
/// field. The kernel completes that checksum.
fn complete(packet: &mut [u8], start: usize, offset: usize) {
    if ipv6::is_ipv6(packet) {
        ipv6::set_length(packet);
        let sum = ipv6::pseudo_header(packet, start, TCP);
        return packet[start + offset..start + offset + 2].copy_from_slice(&sum.to_be_bytes());
    }
    let length = u16::try_from(packet.len()).unwrap_or_default();
    packet[2..4].copy_from_slice(&length.to_be_bytes());
    packet[10..12].fill(0);
    checksum::write(&mut packet[..start], 10);
    let segment = u32::try_from(packet.len() - start).unwrap_or_default();
    let sum = checksum::fold(checksum::sum(&packet[12..20]) + u32::from(TCP) + segment);
    packet[start + offset..start + offset + 2].copy_from_slice(&sum.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A TCP packet with this payload, as the kernel passes it to the TUN device. The TUN header requests segments
    /// of `size` bytes.
    fn tcp(payload: &[u8], size: u16) -> ([u8; TUN_HEADER], Vec<u8>) {
        let mut packet = vec![0; 40];
        (packet[0], packet[9]) = (0x45, TCP);
        packet[12..20].copy_from_slice(&[10, 0, 0, 1, 10, 0, 0, 2]);
        packet[24..28].copy_from_slice(&u32::MAX.to_be_bytes());
        (packet[32], packet[33]) = (0x50, 0b1_1000);
        packet.extend(payload);
        complete(&mut packet, 20, 16);
        let [low, high] = size.to_le_bytes();
        ([NEEDS_SUM, u8::from(payload.len() > size.into()), 40, 0, low, high, 20, 0, 16, 0], packet)
    }

    fn frames(header: [u8; TUN_HEADER], packet: &[u8], most: usize) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        cut(header, packet, most, |parts| all.push(parts.concat()));
        all
    }

    fn joined(frames: &[(u64, Vec<u8>)]) -> Vec<([u8; TUN_HEADER], Vec<u8>)> {
        let (mut joined, mut given) = (Joined::default(), Vec::new());
        let mut give =
            |header: [u8; TUN_HEADER], packet: &[u8]| given.push((header, packet.to_vec()));
        for (counter, frame) in frames {
            joined.add((1, *counter), frame, &mut give);
        }
        joined.finish(&mut give);
        given
    }

    proptest! {
        #[test]
        fn a_large_packet_arrives_as_it_was(
            payload in prop::collection::vec(any::<u8>(), 1..9000), size in 100_u16..1380, path in 140..9000_usize,
        ) {
            let (header, packet) = tcp(&payload, size);
            let frames = frames(header, &packet, path);
            prop_assert_eq!(frames.len(), payload.len().div_ceil(path - 40));
            prop_assert!(frames.iter().all(|frame| frame.len() <= OFFLOAD_LENGTH + path));
            let numbered: Vec<_> = (5..).zip(frames).collect();
            let arrived = joined(&numbered);
            prop_assert_eq!(arrived.len(), 1);
            prop_assert_eq!(&arrived[0].1, &packet);
            // The kernel segments the joined packet again, into packets that fit the MTU of the containers'
            // network.
            let fits = usize::from(u16::from_le_bytes([arrived[0].0[4], arrived[0].0[5]])) + 40 <= MTU;
            prop_assert!(fits && (arrived[0].0[1] != 0 || packet.len() <= MTU));
        }

        #[test]
        fn any_content_is_joined_or_ignored(contents in prop::collection::vec(
            prop::collection::vec(any::<u8>(), 0..200), 1..9,
        )) {
            // A plausible IP header passes the first checks, so the test reaches more code.
            let forge = |mut content: Vec<u8>| {
                if let Some(first) = content.get_mut(4) {
                    *first = 0x45;
                }
                content
            };
            let numbered: Vec<_> = (0..).zip(contents.into_iter().map(forge)).collect();
            for (header, packet) in joined(&numbered) {
                let (start, offset) = (usize::from(header[6]), usize::from(header[8]));
                prop_assert!(header[0] == 0 || start + offset + 2 <= packet.len());
            }
        }
    }

    proptest! {
        #[test]
        fn any_packet_of_a_container_is_cut_or_ignored(
            mut header: [u8; TUN_HEADER], packet in prop::collection::vec(any::<u8>(), 0..200),
            start in prop::sample::select(vec![0, 19, 20, 24, 60, 255]), length: u8,
        ) {
            // Set most fields of the header to the values that the kernel would write.
            (header[0], header[1]) = (header[0] & 1, TCP_SEGMENTS);
            (header[6], header[7], header[8], header[9]) = (start, 0, 16, 0);
            let mut forged = packet;
            for (at, byte) in [(0, 0x45), (9, TCP), (usize::from(start) + 12, length)] {
                if let Some(to) = forged.get_mut(at) {
                    *to = byte;
                }
            }
            for frame in frames(header, &forged, 150) {
                prop_assert!(Offload::split(&frame).is_some(), "the receiver accepts every frame");
            }
        }
    }

    #[test]
    fn a_large_ipv6_packet_arrives_as_it_was_with_and_without_options() {
        for (next, options) in [(TCP, &[][..]), (60, &[TCP, 0, 1, 4, 0, 0, 0, 0])] {
            let (_, ipv4) = tcp(&[7; 5000], 1000);
            let fixed = [0x60, 0, 0, 0, 0, 0, next, 64];
            let mut packet = [&fixed[..], &[1; 16], &[2; 16], options, &ipv4[20..]].concat();
            let start = 40 + u8::try_from(options.len()).unwrap();
            complete(&mut packet, start.into(), 16);
            let [low, high] = (1200 - u16::from(start) - 20).to_le_bytes();
            let header = [NEEDS_SUM, IPV6_TCP_SEGMENTS, start + 20, 0, low, high, start, 0, 16, 0];
            let numbered: Vec<_> = (0..).zip(frames(header, &packet, 1200)).collect();
            assert_eq!(numbered.len(), 5);
            assert_eq!(joined(&numbered), [(header, packet)]);
        }
    }

    #[test]
    fn a_lost_segment_costs_only_itself() {
        let payload: Vec<u8> = (0..=255).cycle().take(500).collect();
        let (header, packet) = tcp(&payload, 100);
        let mut numbered: Vec<_> = (0..).zip(frames(header, &packet, 140)).collect();
        numbered.remove(2);
        let arrived = joined(&numbered);
        assert_eq!(arrived.len(), 2);
        assert_eq!(arrived[0].1[40..], payload[..200]);
        assert_eq!(arrived[1].1[40..], payload[300..]);
        let sequence = |packet: &[u8]| u32::from_be_bytes(packet[24..28].try_into().unwrap());
        assert_eq!([sequence(&arrived[0].1), sequence(&arrived[1].1)], [u32::MAX, 299]);
        let flags = [arrived[0].1[33], arrived[1].1[33]];
        assert_eq!(flags, [0b1_0000, 0b1_1000], "only the last packet has the PSH flag");
    }
}
