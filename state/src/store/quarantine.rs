//! Sets damaged tables aside, so that a node can start again without them. Only the most recent copy of the
//! damaged tables is kept.
//!
//! The caller decides when tables are set aside. The caller must first record the decision durably, because a
//! replica that starts over has forgotten its votes and must know that it may not vote yet.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{Disk, RealDisk};
use super::impact::Impact;
use super::kv::{self, Kv};
use super::{Error, FOLDER, Store, Table, migrate, rollback_counter};

/// The folders of Raft's tables. The key-value map (`kv`) is moved first. If the node crashes after that move, the
/// next start finds the map missing and refuses the remaining tables.
const REPLICA: [&str; 3] = ["kv", "log", "snapshots"];

impl Store {
    /// Moves the table `lost` to `store/replica.damaged` or `store/agent.damaged`, together with all tables that
    /// count as lost with it ([`Table::impact`]). Any earlier copy in that folder is replaced. The store gets
    /// empty tables in place of the moved tables. The call can be repeated after a crash. Returns the folder.
    ///
    /// A node that has lost its replica must neither vote nor campaign until the cluster has readmitted it. Record
    /// this restriction durably *before* this call.
    ///
    /// # Errors
    /// [`Error::InUse`], or errors of the disk. The call can be repeated after an error.
    pub fn set_aside(dir: &Path, lost: Table) -> Result<PathBuf, Error> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::locked(dir)?);
        Self::set_aside_on(&disk, dir, lost)
    }

    /// The same as [`Store::set_aside`], on any disk and without a lock.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn set_aside_on(disk: &Arc<dyn Disk>, dir: &Path, lost: Table) -> Result<PathBuf, Error> {
        let folder = dir.join(FOLDER);
        let replica = lost.impact() == Impact::Replica;
        let (kept, other) = match replica {
            true => (folder.join("replica.damaged"), (Table::Agent, folder.join("agent"))),
            false => (folder.join("agent.damaged"), (Table::Votes, folder.join("kv"))),
        };
        let (counter, count) = known_to(disk, &other.1, other.0)?;
        let names: &[&str] = if replica { &REPLICA } else { &["agent"] };
        let begun = names.first().is_some_and(|first| is_empty(&**disk, &folder.join(first)));
        for name in names {
            move_files(&**disk, &folder.join(name), &kept.join(name), !begun)?;
        }
        let (table, mut writes) = match replica {
            true => (Table::Votes, vec![migrate::format()]),
            false => (Table::Agent, Vec::new()),
        };
        if counter > 0 {
            writes.extend([rollback_counter::write(table, counter), kv::count_write(count)]);
        }
        let map = folder.join(if replica { "kv" } else { "agent" });
        Kv::create(disk.clone(), &map, table, &writes)?;
        tracing::warn!(table = %table, kept = %kept.display(), "damaged tables set aside");
        Ok(kept)
    }
}

/// The store has two key-value maps, the replica's and the agent's. This function reads the map in `dir`, which is
/// the one that is not being set aside. Returns two values that the new, empty map must continue from: the counter
/// that detects restored old files, and the number of write batches that the lost map had made durable. Both
/// values are 0 if the map in `dir` is lost too.
fn known_to(disk: &Arc<dyn Disk>, dir: &Path, table: Table) -> Result<(u64, u64), Error> {
    if is_empty(&**disk, dir) {
        return Ok((0, 0));
    }
    let found = Kv::read(disk.clone(), dir, table)
        .and_then(|map| Ok((rollback_counter::read(&map)?, kv::partner_of(&map.map))));
    match found {
        Err(error) if matches!(error.impact(), Impact::Replica | Impact::Agent) => Ok((0, 0)),
        found => found,
    }
}

fn is_empty(disk: &dyn Disk, dir: &Path) -> bool {
    disk.list(dir).is_ok_and(|names| names.is_empty())
}

/// Moves every file of `from` to `to`; if `clear` is true, first removes the files in `to`.
fn move_files(disk: &dyn Disk, from: &Path, to: &Path, clear: bool) -> Result<(), Error> {
    disk.create_dir(to).map_err(Error::io("make", to))?;
    if clear {
        for name in disk.list(to).map_err(Error::io("list", to))? {
            let path = to.join(name);
            disk.remove(&path).map_err(Error::io("remove", &path))?;
        }
    }
    for name in disk.list(from).map_err(Error::io("list", from))? {
        let path = from.join(&name);
        disk.rename(&path, &to.join(&name)).map_err(Error::io("rename", &path))?;
    }
    for dir in [to, from] {
        if disk.create_dir(dir).is_ok() {
            disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
