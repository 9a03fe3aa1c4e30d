//! The decoders of frames, for the fuzz driver.

use swarm_model::fuzz::Target;

use super::{
    Cipher, Joined, Message, OFFLOAD_LENGTH, Opener, Oversized, Sealer, Start, Ticket, addresses,
    cut, ipv6_addresses, oversized,
};
use crate::kernel::TUN_HEADER;

const TICKET: Ticket = Ticket { number: 7, cipher: Cipher::Aes, secret: [7; 32] };
const START: Start = Start([1; 16]);

/// Datagrams that anybody can send to the port for frames.
pub(crate) const FRAME: Target = Target::new("network.frame", open, || vec![sealed()]);

/// The contents of authentic frames, each prefixed with its length. They are fuzzed because the sending node may
/// be compromised.
pub(crate) const CONTENTS: Target = Target::new("network.contents", join, || {
    let with_length =
        |content: &[u8]| [&[u8::try_from(content.len()).unwrap_or_default()][..], content].concat();
    let segments = |packet: Vec<u8>| {
        let mut all = Vec::new();
        cut([0; TUN_HEADER], &packet, 140, |parts| all.extend(with_length(&parts.concat())));
        all
    };
    let answer = with_length(&Message::Answer(1, 2).encode());
    packets(6, 400).map(segments).into_iter().chain([answer]).collect()
});

/// Packets from containers, each prefixed with the TUN header.
pub(crate) const PACKET: Target = Target::new("network.packet", split, || {
    let all = [(6, 400), (17, 400), (17, 1400), (44, 400), (58, 1400)].into_iter();
    let all = all.flat_map(|(protocol, length)| packets(protocol, length));
    all.map(|packet| [&[0; TUN_HEADER][..], &packet].concat()).collect()
});

/// An IPv4 packet, an IPv6 packet, and an IPv6 packet with options. In each packet, the length field of the TCP
/// header is set.
fn packets(protocol: u8, length: usize) -> [Vec<u8>; 3] {
    let [mut ipv4, mut ipv6, mut with_options] = [(); 3].map(|()| vec![0; length]);
    (ipv4[0], ipv4[9], ipv4[32]) = (0x45, protocol, 0x50);
    (ipv6[0], ipv6[6], ipv6[52]) = (0x60, protocol, 0x50);
    (with_options[0], with_options[40], with_options[60]) = (0x60, protocol, 0x50);
    [ipv4, ipv6, with_options]
}

/// The source and destination addresses of an IP packet, as bytes.
fn both(packet: &[u8]) -> Option<&[u8]> {
    let ipv4 = addresses(packet).map(|_| &packet[12..20]);
    ipv4.or_else(|| ipv6_addresses(packet).map(|_| &packet[8..40]))
}

fn split(input: &[u8]) -> bool {
    const MOST: usize = 140;
    let Some((header, packet)) = input.split_first_chunk() else { return false };
    if both(packet).is_none() {
        return false;
    }
    match (packet.len() > MOST).then(|| oversized(*header, packet, MOST, 1)).flatten() {
        Some(Oversized::Fragments(all)) => {
            assert!(all.iter().all(|it| it.len() <= MOST), "a fragment is too large");
        }
        Some(Oversized::Refusal(answer)) => {
            assert!(both(&answer).is_some() && answer.len() <= 1280, "the ICMP error is invalid");
        }
        None => cut(*header, packet, MOST, |parts| {
            let content = parts.concat();
            assert_eq!(both(&content[OFFLOAD_LENGTH..]), both(packet), "the addresses differ");
        }),
    }
    true
}

fn sealed() -> Vec<u8> {
    let mut frame = Vec::new();
    Sealer::new(&TICKET, START, Default::default()).seal([b"packet", b""], &mut frame);
    frame
}

fn open(datagram: &[u8]) -> bool {
    let is_open = Opener::number(datagram).is_some()
        && Opener::new(&TICKET, START).open(&mut datagram.to_vec()).is_some();
    assert!(!is_open || datagram == sealed(), "a changed frame is accepted");
    is_open
}

fn join(mut all: &[u8]) -> bool {
    let (mut joined, mut counter, mut messages, mut packets) = (Joined::default(), 0, 0, 0);
    let mut give = |header: [u8; TUN_HEADER], packet: &[u8]| {
        let sum = usize::from(header[6]) + usize::from(header[8]);
        assert!(
            header[0] == 0 || sum + 2 <= packet.len(),
            "the checksum field ends past the packet"
        );
        assert!(both(packet).is_some(), "the result is not an IP packet");
        let fixed = if addresses(packet).is_some() { 20 } else { 40 };
        assert!(header[0] == 0 || sum >= fixed, "the checksum would change the addresses");
        packets += 1;
    };
    while let Some((length, rest)) = all.split_first()
        && let Some((content, rest)) = rest.split_at_checked(usize::from(*length))
    {
        if Message::decode(content).is_some() {
            messages += 1;
        } else if content.get(OFFLOAD_LENGTH..).and_then(both).is_some() {
            joined.add((TICKET.number, counter), content, &mut give);
        }
        (all, counter) = (rest, counter + 1);
    }
    joined.finish(&mut give);
    messages + packets > 0
}
