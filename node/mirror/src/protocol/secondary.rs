//! A secondary carries out the primary's orders. It has no state besides the stored one.

use super::effects::{Effects, Fault};
use super::messages::{Answer, Order};
use super::regions::{BLOCK_BYTES, REGION_BYTES, Regions};
use super::stored::Stored;

/// A sequential writer gets this many bytes marked ahead, because each mark waits for the disk's queued writes.
const AHEAD_BYTES: u64 = 16 * REGION_BYTES;

/// Writes to the own copy, in either role.
pub(super) fn write(
    stored: &mut Stored,
    offset: u64,
    data: &[u8],
    effects: &mut dyn Effects,
) -> Result<(), Fault> {
    let length = data.len() as u64;
    if stored.marks.add_bytes(offset, length) {
        let last = (offset + length - 1) / REGION_BYTES;
        let is_marked = |back| last.checked_sub(back).is_some_and(|it| stored.marks.contains(it));
        if length >= BLOCK_BYTES && [1, 2].into_iter().all(is_marked) {
            let rest = stored.record.size().saturating_sub(offset);
            stored.marks.add_bytes(offset, rest.min(AHEAD_BYTES));
        }
        effects.store(stored)?;
    }
    effects.write(offset, data)
}

pub(super) fn obey(
    stored: &mut Stored,
    order: Order,
    effects: &mut dyn Effects,
) -> Result<(), Fault> {
    match order {
        Order::Reserve(size) => effects.reserve(size),
        Order::Write { offset, data } => write(stored, offset, &data, effects),
        Order::Flush { number, stamp } => {
            effects.sync()?;
            if stamp > stored.stamp {
                stored.stamp = stamp;
                effects.store(stored)?;
            }
            effects.answer(Answer::Flushed(number));
            Ok(())
        }
        Order::Compare { region, digests, is_audit } => {
            let own = effects.digests(region)?;
            let differing = (0..own.len()).filter(|it| digests.get(*it) != Some(&own[*it]));
            let blocks = differing.clone().fold(0, |all, block| all | 1 << block);
            if is_audit && blocks != 0 {
                // More may be damaged, and this session may end before the repair.
                stored.marks = Regions::all(stored.record.size());
                effects.store(stored)?;
                for block in differing {
                    effects.set_aside(region * REGION_BYTES + block as u64 * BLOCK_BYTES)?;
                }
            }
            effects.answer(Answer::Differs { region, blocks });
            Ok(())
        }
        Order::Clean { base, keep } => {
            stored.clean(base, &keep);
            effects.store(stored)
        }
    }
}
