//! Snapshots, backups and restores of volumes.

mod databases;
mod faults;
mod nodes;
mod rig;
mod snapshots;
mod usage;
