//! The audit log: who did what through this node's APIs.
//!
//! Each node has its own log, which is not replicated. The API decides which requests are recorded.

mod changes;
mod entry;
mod files;
mod lines;
mod repeats;
pub mod sealed;
mod writer;

pub(crate) use changes::note;
pub use changes::{Changed, Changes};
pub use entry::{AuditEntry, AuditQuery, AuditResult, ENTRIES_MAX, LOGIN};
pub use files::ACTIONS;
pub use files::OVERFLOW;
pub use files::REFUSALS;
pub use writer::AuditLog;
pub use writer::BATCH;
