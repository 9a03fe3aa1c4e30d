//! Snapshots and scheduled backups of volumes, and the schedule of the cluster's own backups.
//!
//! docs/design/backups.md has the rules. The format is in `swarm_repository`, and the switch to restored data in
//! [`crate::data::transfers`].

pub(crate) mod absence;
mod access;
mod capture;
pub(crate) mod fill;
pub(crate) mod inheritance;
mod job;
pub(crate) mod keys;
pub(crate) mod peer;
mod points;
mod progress;
mod rescue;
mod rest;
mod run;
pub(crate) mod schedule;
pub(crate) mod server;
mod snapshot;
mod source;
pub(crate) mod state;
