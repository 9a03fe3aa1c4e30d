//! The storage quotas of namespaces on this node. The node measures: it needs no support of the file system.

mod credit;
pub(crate) mod enforcer;
mod ledger;
mod measure;

pub use ledger::Ledger;

/// The message of a task that was stopped for writing beyond the quota.
pub const STOPPED: &str = "stopped by the storage quota";
pub(crate) use credit::{await_turn, restore_budget};
