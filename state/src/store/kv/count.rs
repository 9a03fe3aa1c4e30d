//! Counts the batches of writes that a key-value map has made durable. The store has two such maps, and each map's
//! count is recorded in both of them. This module does no I/O.
//!
//! After each durable batch, the count is written to the other map without a sync. The count in the other map is
//! therefore never too high. It survives a killed process, but a power cut may revert it to a lower value. The
//! next start compares the counts to detect a missing durable batch, even if all remaining bytes are valid.

use super::batch::{Map, Write};

const OWN: &[u8] = b"n";
const PARTNER: &[u8] = b"o";

fn read(map: &Map, key: &[u8]) -> u64 {
    map.get(key).and_then(|bytes| bytes.first_chunk()).map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// The count of durable batches of this map.
pub(in crate::store) fn own(map: &Map) -> u64 {
    read(map, OWN)
}

/// The count of durable batches of the other map; may be too low.
pub(in crate::store) fn partner_of(map: &Map) -> u64 {
    read(map, PARTNER)
}

/// Sets this map's count.
pub(in crate::store) fn write(count: u64) -> Write {
    Write::Put(OWN.to_vec(), count.to_le_bytes().to_vec())
}

/// Sets this map's record of the other map's count.
pub(super) fn partner_write(count: u64) -> Write {
    Write::Put(PARTNER.to_vec(), count.to_le_bytes().to_vec())
}
