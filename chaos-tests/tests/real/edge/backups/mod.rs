//! Snapshots, backups and restores of volumes.

mod databases;
mod defaults;
mod descent;
mod faults;
mod holds;
mod nodes;
mod rig;
mod room;
mod snapshots;
mod targets;
mod usage;
