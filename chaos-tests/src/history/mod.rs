//! A history lists the requests of clients with their times and responses. This module checks whether the
//! responses are consistent with a single copy of the state.
//!
//! There are two independent checks. [`revisions`] trusts the revisions in the responses and takes O(n log n)
//! time. [`wing_gong`] uses only times and values. Both checks read only the history, so it does not matter how
//! the clients reached the cluster.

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
