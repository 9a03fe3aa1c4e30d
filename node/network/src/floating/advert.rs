//! Advertisements: what a data plane tells its neighbours about floating addresses, as the content of a frame.

use std::net::{IpAddr, Ipv6Addr};

/// The start of the content. The first byte tells it from packets and probes.
const HEADER: [u8; 4] = [0x42, 0, 0, 0];
/// The length of an entry: kind, term and address.
const ENTRY: usize = 1 + 4 + 16;
/// This many entries fit into a frame on every path.
const ENTRIES_MAX: usize = 50;

/// What the sender does with an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    Claims,
    Holds,
    Releases,
}

/// A statement about one address. The term grows with each takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Advert {
    pub(super) act: Act,
    pub(super) term: u32,
}

pub(super) fn as_ipv6(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(it) => it.to_ipv6_mapped(),
        IpAddr::V6(it) => it,
    }
}

/// Whether a frame contains advertisements.
pub(crate) fn is_adverts(content: &[u8]) -> bool {
    content.starts_with(&HEADER) && content.len() <= HEADER.len() + ENTRY * ENTRIES_MAX
}

/// The contents of the frames for `all`.
pub(super) fn encode(all: &[(IpAddr, Advert)]) -> impl Iterator<Item = Vec<u8>> {
    all.chunks(ENTRIES_MAX).map(|part| {
        let mut content = HEADER.to_vec();
        for (address, Advert { act, term }) in part {
            content.push(*act as u8);
            content.extend(term.to_be_bytes());
            content.extend(as_ipv6(*address).octets());
        }
        content
    })
}

/// The entries of a frame, without those of unknown kinds.
pub(super) fn decode(content: &[u8]) -> impl Iterator<Item = (IpAddr, Advert)> {
    content.strip_prefix(&HEADER).unwrap_or_default().chunks(ENTRY).filter_map(|entry| {
        let (&[kind, term @ ..], address) = entry.split_first_chunk::<5>()?;
        let act = *[Act::Claims, Act::Holds, Act::Releases].get(usize::from(kind))?;
        let address = Ipv6Addr::from(*address.first_chunk::<16>()?).to_canonical();
        Some((address, Advert { act, term: u32::from_be_bytes(term) }))
    })
}
