//! Migrates a data directory from an older format to the current format. In a new directory, the format number is
//! written before anything else.
//!
//! Each version of the program reads its own format and the previous one. A migration step first rewrites one
//! table, and then stores the new format number. If the node crashes in between, the step is repeated.

use super::kv::{Kv, Write};
use super::meta::{FORMAT, MetaTable};
use super::{Error, Table, agent_tasks};

/// The write that sets the current format.
pub(super) fn format() -> Write {
    MetaTable::format_write(FORMAT)
}

/// Checks the format, and migrates an older one.
pub(super) fn migrate(kv: &Kv, agent: &Kv, meta: &MetaTable) -> Result<(), Error> {
    match meta.format()? {
        Some(FORMAT) => Ok(()),
        Some(1) => move_agent_records(kv, agent),
        Some(found) => Err(Error::OtherFormat { path: kv.dir().to_owned(), found, known: FORMAT }),
        None => {
            let what = "the format of the data directory is missing";
            Err(Error::damaged(Table::Votes, kv.dir(), 0, what))
        }
    }
}

/// Moves the agent's records from `kv` to `agent`. Format 1 kept these records in the replica's key-value map,
/// `kv`; the current format has a separate map for them.
fn move_agent_records(kv: &Kv, agent: &Kv) -> Result<(), Error> {
    let records = kv.scan(&[agent_tasks::PREFIX]);
    let mut gone: Vec<_> = records.iter().map(|(key, _)| Write::Remove(key.clone())).collect();
    gone.push(format());
    let put = |(key, value)| Write::Put(key, value);
    agent.apply_durably(&records.into_iter().map(put).collect::<Vec<_>>())?;
    kv.apply_durably(&gone)
}
