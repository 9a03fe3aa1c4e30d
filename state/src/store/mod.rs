//! The tables on disk: Raft log, vote, metadata, snapshots, and the agent's tasks.
//!
//! All calls block, so callers must run them on suitable threads. The tables report what is durable and refuse
//! data that cannot be read back. They know nothing about Raft or the meaning of a payload. docs/design/storage.md
//! has the formats and the reasons.

mod agent_secrets;
mod agent_tasks;
mod codec;
mod convert;
pub mod disk;
mod error;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod impact;
mod kv;
mod log;
mod meta;
mod migrate;
mod poison;
mod position;
mod quarantine;
mod record;
mod rollback_counter;
mod segment;
mod snapshot;
pub mod unwritable;
mod vote;

use std::io;
use std::path::Path;
use std::sync::Arc;

pub use agent_secrets::{SecretTable, SecretVersion, SecretWrite};
pub use agent_tasks::{AgentTable, AgentWrite};
pub use codec::MAX_VALUE;
pub use convert::Converter;
pub use error::Error;
pub use impact::{Impact, Table};
pub use kv::{Kv, Write};
pub use log::{Digest, LogOptions, LogReader, LogTable, Record, SyncHandle};
pub use meta::{FORMAT, Identity, MetaTable};
pub use poison::DiskFault;
pub use position::Position;
pub use snapshot::{SnapshotReader, SnapshotTable, SnapshotWriter};
pub use vote::VoteTable;

use disk::{Disk, RealDisk};
use rollback_counter::RollbackCounter;

/// The folder below the data directory that holds all tables.
const FOLDER: &str = "store";

/// All tables of one data directory. The directory is locked until the last table is dropped.
#[derive(Debug)]
pub struct Store {
    /// The Raft log.
    pub log: LogTable,
    /// The vote.
    pub vote: VoteTable,
    /// The node and the cluster that the directory belongs to, and positions in the log.
    pub meta: MetaTable,
    /// Snapshots of the replicated state.
    pub snapshots: SnapshotTable,
    /// The records of this node's agent.
    pub agent_tasks: AgentTable,
    /// Whether a sync of any table has failed. After such a failure, no table accepts writes.
    pub fault: DiskFault,
    /// Encrypts and decrypts the tables.
    pub converter: Converter,
    counter: RollbackCounter,
}

impl Store {
    /// Opens the data directory `dir`; creates it if necessary.
    ///
    /// # Errors
    /// [`Error::InUse`] if another process uses the directory. [`Error::Damaged`], [`Error::RolledBack`] and
    /// [`Error::OtherFormat`] if the directory must not be used. [`Error::impact`] says which part is lost;
    /// [`Store::set_aside`] lets the node start again without that part.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let disk = RealDisk::locked(dir)?;
        Self::open_on(Arc::new(disk), dir, LogOptions::default())
    }

    /// Opens the data directory `dir` of `disk`, without a lock: for simulations and tools.
    ///
    /// # Errors
    /// The same as for [`Store::open`].
    pub fn open_on(disk: Arc<dyn Disk>, dir: &Path, options: LogOptions) -> Result<Self, Error> {
        let folder = dir.join(FOLDER);
        let (kv_dir, agent_dir) = (folder.join("kv"), folder.join("agent"));
        let (log_dir, snapshot_dir) = (folder.join("log"), folder.join("snapshots"));
        let fault = DiskFault::default();
        let votes = Kv::read(disk.clone(), &kv_dir, Table::Votes)?;
        let is_new = votes.map.is_empty();
        if is_new {
            for dir in [&agent_dir, &log_dir, &snapshot_dir] {
                if !disk.list(dir).map_err(Error::io("list", dir))?.is_empty() {
                    let what = format!("it is empty, although {} is not", dir.display());
                    return Err(Error::damaged(Table::Votes, &kv_dir, 0, what));
                }
            }
        }
        let agent = Kv::read(disk.clone(), &agent_dir, Table::Agent)?;
        kv::check_counts(&votes, &agent)?;
        let now = rollback_counter::check(&votes, &agent)?;
        let kv = votes.open(fault.clone())?;
        if is_new {
            // The format is written first, so that an interrupted first start can be repeated.
            kv.apply_durably(&[migrate::format()])?;
        }
        let meta = MetaTable::new(kv.clone());
        meta.format()?;
        let agent = agent.open(fault.clone())?;
        kv.link(&agent);
        migrate::migrate(&kv, &agent, &meta)?;
        let counter = RollbackCounter::begin(kv.clone(), agent.clone(), now)?;
        let snapshots = SnapshotTable::open(disk.clone(), &snapshot_dir, fault.clone())?;
        if snapshots.is_empty() && meta.last_purged()?.is_some() {
            let what = "there is no snapshot, although the log before it was purged";
            return Err(Error::damaged(Table::Snapshots, &snapshot_dir, 0, what));
        }
        let log = LogTable::open(disk.clone(), &log_dir, meta.clone(), options)?;
        let converter = Converter::new((&disk, &folder), [&kv, &agent], &log, &snapshots);
        let (vote, agent_tasks) = (VoteTable::new(kv, counter.clone()), AgentTable::new(agent));
        Ok(Self { log, vote, meta, snapshots, agent_tasks, fault, converter, counter })
    }

    /// A number that grows with every start and every vote in this data directory. The number keeps growing even
    /// if [`Store::set_aside`] has moved some tables away. An older copy of the directory has a lower number.
    pub fn counter(&self) -> u64 {
        self.counter.current()
    }

    /// Makes everything durable and records how far the log is durable, for a clean stop.
    ///
    /// # Errors
    /// Errors of the disk; the store is still intact.
    pub fn close(&self) -> Result<(), Error> {
        self.log.save_high_water()
    }

    /// Removes every table below `dir`, for a node that has left its cluster; other files stay.
    ///
    /// # Errors
    /// [`Error::InUse`] while a process uses the directory. [`Error::Io`] if only some tables were removed; repeat
    /// the call.
    pub fn wipe(dir: &Path) -> Result<(), Error> {
        let lock = RealDisk::locked(dir)?;
        // Rename the folder first, so that a partly removed folder is never mistaken for a store.
        let (folder, gone) = (dir.join(FOLDER), dir.join("store.gone"));
        let absent_is_fine = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        };
        absent_is_fine(std::fs::remove_dir_all(&gone)).map_err(Error::io("remove", &gone))?;
        absent_is_fine(std::fs::rename(&folder, &gone)).map_err(Error::io("rename", &folder))?;
        absent_is_fine(std::fs::remove_dir_all(&gone)).map_err(Error::io("remove", &gone))?;
        lock.sync_dir(dir).map_err(Error::io("sync", dir))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
