//! Output of tasks: kept per task in a bounded ring of compressed files.
//!
//! Each task has one writer, in its supervisor, and any number of readers, in the daemon. Lines of other nodes are
//! fetched elsewhere; [`merge_by_time`] merges them.

mod cursor;
pub(crate) mod fuzz;
mod line;
mod merge;
mod query;
mod ring;
mod store;
mod writer;

pub use line::{LogLimits, LogLine, LogStream, MAX_LINE};
pub use merge::merge_by_time;
pub use query::LogQuery;
pub use store::{Error, LogStore};
pub use writer::LogWriter;
