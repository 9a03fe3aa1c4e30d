//! Snapshots and scheduled backups of volumes, and the schedule of the cluster's own backups.
//!
//! docs/design/backups.md has the rules. The format is in `swarm_repository`, and the switch to restored data in
//! [`crate::transfers`].

mod absence;
pub mod choice;
pub(crate) mod fill;
pub(crate) mod keys;
pub mod messages;
pub(crate) mod peer;
mod points;
pub(crate) mod rescue;
mod run;
pub(crate) mod schedule;
pub(crate) mod server;
mod snapshot;
pub(crate) mod state;
pub(crate) mod tags;
pub mod target;
