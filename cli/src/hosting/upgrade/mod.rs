//! Replaces the program of this machine's node, and restores the old program if the node does not rejoin its
//! cluster.
//!
//! The module `start` begins an upgrade. The request comes from a user, or from the module `remote`, which
//! receives the new program from a manager. `probe` checks the old and the new program, `programs` manages their
//! files, `record` stores the progress, and `daemon` restarts the node. `trial` performs the steps in a separate
//! process that outlives the command.

mod daemon;
mod probe;
mod programs;
mod record;
mod remote;
mod start;
mod trial;

pub(crate) use record::{Record, Step};
pub(crate) use remote::RemoteUpgrade;
pub(crate) use start::{Begun, LEEWAY, check_idle, danger, start};
pub(crate) use trial::{resume, run};
