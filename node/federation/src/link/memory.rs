//! What a node keeps in memory about links.

use std::collections::BTreeMap;
use std::sync::Mutex;

use swarm_model::name::Name;
use tokio::sync::Semaphore;

use super::presence::Table;
use super::uplink::Uplink;
use crate::pace::Pace;

#[derive(Default)]
pub(crate) struct Memory {
    pub(super) table: Table,
    pub(super) uplink: Uplink,
    pub(super) joins: Joins,
    /// How often each site has listed the nodes that the hub may unlock.
    pub(super) lists: Mutex<BTreeMap<Name, Pace>>,
}

/// Joins with one token take turns, because they all change its record. The first byte of its id picks the queue.
pub(super) struct Joins(pub(super) Vec<Semaphore>);

impl Default for Joins {
    fn default() -> Self {
        Self((0..=u8::MAX).map(|_| Semaphore::new(1)).collect())
    }
}
