//! Output of tasks: kept per task in a bounded ring of compressed files.
//!
//! Each task has one writer, which runs in the task's supervisor. Any number of readers run in the daemon. This
//! module does not fetch the lines of other nodes, but [`merge_by_time`] merges those lines.

mod cursor;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod line;
mod merge;
mod pod_links;
mod query;
mod ring;
mod spool;
mod store;
mod writer;

pub use line::{LogLimits, LogLine, LogStream, MAX_LINE, decode};
pub use merge::merge_by_time;
pub use pod_links::{PodLinks, PodLog};
pub use query::LogQuery;
pub use spool::{FileForm, LogFile, Spool};
pub use store::{DIRECTORY, Error, LogStore};
pub use writer::LogWriter;
