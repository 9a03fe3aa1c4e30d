//! Replaces the program of this machine's node, and restores the old program if the node does not rejoin its
//! cluster.
//!
//! The module `start` begins an upgrade. The request comes from a user, or from the module `remote`, which
//! receives the new program from a manager. `probe` checks the old and the new program, `programs` manages their
//! files, `record` stores the progress, and `daemon` restarts the node. `trial` performs the steps in a separate
//! process that outlives the command. `signature` checks the new program against the node's `keys`.

mod daemon;
pub(crate) mod keys;
mod probe;
mod programs;
mod record;
mod remote;
mod signature;
mod start;
mod trial;

pub(crate) use daemon::{restart, spelling, stop};
pub(crate) use probe::program;
pub(crate) use programs::Programs;
pub(crate) use record::{Record, Step};
pub(crate) use remote::RemoteUpgrade;
pub(crate) use signature::Parts;
pub(crate) use start::{Asker, Begun, LEEWAY, check_idle, lasting_danger, lock_idle, start};
pub(crate) use trial::{resume, run};
