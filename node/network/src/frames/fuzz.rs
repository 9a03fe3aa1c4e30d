//! The decoders of frames, for the fuzz driver.

use swarm_model::fuzz::Target;

use super::{
    Cipher, Joined, Message, OFFLOAD_LENGTH, Opener, Sealer, Start, Ticket, addresses, cut,
};
use crate::kernel::TUN_HEADER;

const TICKET: Ticket = Ticket { number: 7, cipher: Cipher::Aes, secret: [7; 32] };
const START: Start = Start([1; 16]);

/// Datagrams that anybody can send to the port for frames.
pub(crate) const FRAME: Target = Target::new("network.frame", open, || vec![sealed()]);

/// The contents of authentic frames, each after its length: a member may be compromised.
pub(crate) const CONTENTS: Target = Target::new("network.contents", join, || {
    let with_length =
        |content: &[u8]| [&[u8::try_from(content.len()).unwrap_or_default()][..], content].concat();
    let mut packet = vec![0; 400];
    // IPv4, TCP, and the length of its header.
    (packet[0], packet[9], packet[32]) = (0x45, 6, 0x50);
    let mut segments = Vec::new();
    cut([0; TUN_HEADER], &packet, 140, |parts| segments.extend(with_length(&parts.concat())));
    vec![segments, with_length(&Message::Answer(1, 2).encode())]
});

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
        assert!(header[0] == 0 || sum + 2 <= packet.len(), "the checksum is outside");
        assert!(addresses(packet).is_some(), "it is no packet");
        packets += 1;
    };
    while let Some((length, rest)) = all.split_first()
        && let Some((content, rest)) = rest.split_at_checked(usize::from(*length))
    {
        if Message::decode(content).is_some() {
            messages += 1;
        } else if content.get(OFFLOAD_LENGTH..).and_then(addresses).is_some() {
            joined.add((TICKET.number, counter), content, &mut give);
        }
        (all, counter) = (rest, counter + 1);
    }
    joined.finish(&mut give);
    messages + packets > 0
}
