//! A counter that detects whether files of the store were replaced with older copies. The counter only grows. It
//! is stored in two key-value maps: the replica's map, which holds the Raft vote, and the agent's map, which holds
//! the node's tasks. If either map is missing or is an old copy, the two numbers differ. The store compares the
//! numbers when it opens the maps.
//!
//! The number grows with each start and each vote. The replica's map is written first, so its number may be one
//! ahead after a crash. Any other difference means that a file is too old. If both maps are restored from the same
//! old copy, only the other nodes can detect the rollback.

use std::sync::{Arc, Mutex, MutexGuard};

use super::codec::{self, Kind};
use super::kv::{Kv, ReadMap, Write};
use super::{Error, Table};

const KEY: &[u8] = b"t";

/// The number, and the two maps that store it. Clones share the number and the maps.
#[derive(Debug, Clone)]
pub(super) struct RollbackCounter {
    votes: Kv,
    agent: Kv,
    now: Arc<Mutex<Now>>,
}

/// The numbers in the two maps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    votes: u64,
    agent: u64,
}

/// The number in a map; 0 if the map has no number.
pub(super) fn read(map: &ReadMap) -> Result<u64, Error> {
    let Some(bytes) = map.map.get(KEY) else { return Ok(0) };
    let counter = codec::open(kind(map.table), bytes)
        .and_then(|counter| counter.try_into().map_err(|_length| "it is not a number".to_owned()));
    match counter {
        Ok(counter) => Ok(u64::from_le_bytes(counter)),
        Err(what) => Err(Error::damaged(map.table, &map.dir, 0, format!("the counter: {what}"))),
    }
}

/// Compares the numbers in the two maps, and refuses a map that is too old.
pub(super) fn check(votes: &ReadMap, agent: &ReadMap) -> Result<Now, Error> {
    let now = Now { votes: read(votes)?, agent: read(agent)? };
    if now.votes == now.agent || now.votes == now.agent + 1 {
        return Ok(now);
    }
    let older = if now.votes < now.agent { votes } else { agent };
    Err(Error::RolledBack {
        table: older.table,
        file: older.dir.clone(),
        expected: format!("counter {}", now.votes.max(now.agent)),
        found: format!("counter {}", now.votes.min(now.agent)),
    })
}

/// The write operation that stores `counter` in the map of `table`.
pub(super) fn write(table: Table, counter: u64) -> Write {
    Write::Put(KEY.to_vec(), codec::seal(kind(table), &counter.to_le_bytes()))
}

fn kind(table: Table) -> Kind {
    match table {
        Table::Agent => Kind::Agent,
        Table::Log | Table::Votes | Table::Snapshots | Table::Images => Kind::Meta,
    }
}

impl RollbackCounter {
    /// Creates the counter when the store is opened, and durably raises the number in both maps.
    pub(super) fn begin(votes: Kv, agent: Kv, now: Now) -> Result<Self, Error> {
        let counter = Self { votes, agent, now: Arc::new(Mutex::new(now)) };
        counter.advance(&[])?;
        counter.settle()?;
        Ok(counter)
    }

    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock().expect("no holder of the counter panics")
    }

    /// The current number.
    pub(super) fn current(&self) -> u64 {
        self.now().votes
    }

    /// Writes `writes` to the replica's map together with the next number, durably.
    pub(super) fn advance(&self, writes: &[Write]) -> Result<(), Error> {
        self.settle()?;
        let mut now = self.now();
        let next = now.votes + 1;
        let batch = [writes, &[write(Table::Votes, next)]].concat();
        self.votes.apply_durably(&batch)?;
        now.votes = next;
        Ok(())
    }

    /// Durably copies the number from the replica's map to the agent's map, if the two numbers differ.
    pub(super) fn settle(&self) -> Result<(), Error> {
        let mut now = self.now();
        if now.agent != now.votes {
            self.agent.apply_durably(&[write(Table::Agent, now.votes)])?;
            now.agent = now.votes;
        }
        Ok(())
    }
}
