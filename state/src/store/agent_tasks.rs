//! The data that the agent needs to resume after a reboot, even if no peer is reachable: one opaque record per
//! task.

use swarm_model::id::TaskId;

use super::codec::{self, Kind};
use super::kv::{Kv, Write};
use super::{Error, MAX_VALUE, SecretTable, Table};

/// The prefix of this table's keys.
pub(super) const PREFIX: u8 = b'a';

/// One change of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentWrite {
    /// Sets a task's record.
    Put(TaskId, Vec<u8>),
    /// Removes a task; a missing task is not an error.
    Remove(TaskId),
}

/// The table; clones share it.
#[derive(Debug, Clone)]
pub struct AgentTable {
    kv: Kv,
}

fn key(task: TaskId) -> Vec<u8> {
    let mut key = vec![PREFIX];
    key.extend_from_slice(&task.raw().to_be_bytes());
    key
}

impl AgentTable {
    pub(super) fn new(kv: Kv) -> Self {
        Self { kv }
    }

    /// The table with the secrets of these tasks. Both tables are stored in the same files.
    pub fn secrets(&self) -> SecretTable {
        SecretTable::new(self.kv.clone())
    }

    fn open(&self, task: TaskId, bytes: &[u8]) -> Result<Vec<u8>, Error> {
        codec::open(Kind::Agent, bytes).map(<[u8]>::to_vec).map_err(|what| {
            Error::damaged(Table::Agent, self.kv.dir(), 0, format!("task {task}: {what}"))
        })
    }

    /// The record of one task.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the record cannot be read back.
    pub fn get(&self, task: TaskId) -> Result<Option<Vec<u8>>, Error> {
        self.kv.get(&key(task)).map(|bytes| self.open(task, &bytes)).transpose()
    }

    /// All records, by task id.
    ///
    /// # Errors
    /// [`Error::Damaged`] names the first record that cannot be read back.
    pub fn scan(&self) -> Result<Vec<(TaskId, Vec<u8>)>, Error> {
        let mut records = Vec::new();
        for (key, bytes) in self.kv.scan(&[PREFIX]) {
            let raw: [u8; 16] = key[1..].try_into().map_err(|_length| {
                Error::damaged(Table::Agent, self.kv.dir(), 0, "an agent key is not a task id")
            })?;
            let task = TaskId::from_raw(u128::from_be_bytes(raw));
            records.push((task, self.open(task, &bytes)?));
        }
        Ok(records)
    }

    /// Applies all writes with one sync; durable when this returns. The writes are atomic across a crash, unless
    /// together they exceed 4 MiB.
    ///
    /// # Errors
    /// [`Error::TooLarge`] for a record over 1 MiB; otherwise errors of writing.
    pub fn apply(&self, writes: &[AgentWrite]) -> Result<(), Error> {
        let mut sealed = Vec::with_capacity(writes.len());
        for write in writes {
            sealed.push(match write {
                AgentWrite::Put(_, record) if record.len() > MAX_VALUE => {
                    return Err(Error::TooLarge { size: record.len(), limit: MAX_VALUE });
                }
                AgentWrite::Put(task, record) => {
                    Write::Put(key(*task), codec::seal(Kind::Agent, record))
                }
                AgentWrite::Remove(task) => Write::Remove(key(*task)),
            });
        }
        self.kv.apply_durably(&sealed)
    }

    /// Sets one task's record, durably.
    ///
    /// # Errors
    /// The same as for [`AgentTable::apply`].
    pub fn put(&self, task: TaskId, record: &[u8]) -> Result<(), Error> {
        self.apply(&[AgentWrite::Put(task, record.to_vec())])
    }

    /// Removes one task, durably.
    ///
    /// # Errors
    /// Errors of writing.
    pub fn remove(&self, task: TaskId) -> Result<(), Error> {
        self.apply(&[AgentWrite::Remove(task)])
    }
}
