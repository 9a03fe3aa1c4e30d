//! This node's Raft vote. It is made durable before any other node sees it.
//!
//! The vote is opaque here: the Raft crate defines its bytes.

use std::path::Path;

use super::codec::{self, Kind};
use super::kv::{Kv, Write};
use super::rollback_counter::RollbackCounter;
use super::{Error, MAX_VALUE, Table};

const KEY: &[u8] = b"v";

/// The table of one vote; clones share it.
#[derive(Debug, Clone)]
pub struct VoteTable {
    kv: Kv,
    counter: RollbackCounter,
}

impl VoteTable {
    pub(super) fn new(kv: Kv, counter: RollbackCounter) -> Self {
        Self { kv, counter }
    }

    /// The folder of the table.
    pub fn dir(&self) -> &Path {
        self.kv.dir()
    }

    /// The last vote saved.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the vote cannot be read back.
    pub fn read(&self) -> Result<Option<Vec<u8>>, Error> {
        let Some(bytes) = self.kv.get(KEY) else { return Ok(None) };
        match codec::open(Kind::Vote, &bytes) {
            Ok(vote) => Ok(Some(vote.to_vec())),
            Err(what) => {
                Err(Error::damaged(Table::Votes, self.kv.dir(), 0, format!("the vote: {what}")))
            }
        }
    }

    /// Saves a vote; durable when this returns. Blocks for one sync.
    ///
    /// # Errors
    /// Errors of writing; after [`Error::Poisoned`], a restart may find either the old vote or the new one.
    pub fn save(&self, vote: &[u8]) -> Result<(), Error> {
        if vote.len() > MAX_VALUE {
            return Err(Error::TooLarge { size: vote.len(), limit: MAX_VALUE });
        }
        self.counter.advance(&[Write::Put(KEY.to_vec(), codec::seal(Kind::Vote, vote))])
    }

    /// Records in a second table, the agent's, that there is a newer vote. The store can then detect if this table
    /// is replaced with an old copy. Call this function soon after [`VoteTable::save`], off the critical path. If
    /// the call is omitted, the next `save` does the recording. Blocks for one sync if there is anything to
    /// record.
    ///
    /// # Errors
    /// Errors of writing.
    pub fn witness(&self) -> Result<(), Error> {
        self.counter.settle()
    }
}
