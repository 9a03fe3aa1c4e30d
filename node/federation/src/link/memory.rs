//! What a node keeps in memory about links.

use tokio::sync::Semaphore;

use super::presence::Table;
use super::uplink::Uplink;

#[derive(Default)]
pub(crate) struct Memory {
    pub(super) table: Table,
    pub(super) uplink: Uplink,
    pub(super) joins: Joins,
}

/// Joins with one token take turns, because they all change its record. The first byte of its id picks the queue.
pub(super) struct Joins(pub(super) Vec<Semaphore>);

impl Default for Joins {
    fn default() -> Self {
        Self((0..=u8::MAX).map(|_| Semaphore::new(1)).collect())
    }
}
