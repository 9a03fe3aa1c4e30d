//! The storage quotas of namespaces on this node. The node measures: it needs no support of the file system.

mod credit;
pub(crate) mod enforcer;
mod measure;

pub(crate) use credit::{await_turn, restore_budget};
