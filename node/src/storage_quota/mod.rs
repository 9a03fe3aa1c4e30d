//! The storage quotas of namespaces on this node. The node measures: it needs no support of the file system.

pub(crate) mod enforcer;
mod ledger;
mod measure;

pub use ledger::Ledger;
