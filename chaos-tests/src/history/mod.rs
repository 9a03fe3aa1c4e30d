//! Histories: the requests of clients with their times and answers. Checks whether the answers are consistent
//! with a single copy of the state.
//!
//! There are two independent checks. [`revisions`] trusts the revisions in the answers and takes O(n log n) time.
//! [`wing_gong`] only uses times and values. How clients get their answers does not matter here.

mod history_file;
mod operation;
mod record;
mod recorder;
pub mod revisions;
#[cfg(test)]
mod tests;
pub mod wing_gong;

pub use history_file::{read, write};
pub use operation::{History, Operation, Outcome};
pub use record::{F, Kind, Record};
pub use recorder::Recorder;
