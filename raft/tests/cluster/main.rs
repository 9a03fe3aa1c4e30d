//! Whole consensus groups on a simulated network and simulated disks.

mod disk;
mod election;
mod group;
mod harness;
mod histories;
mod hostile;
mod readmission;
mod reads;
mod recovery;
mod replication;
mod slow_links;
mod snapshots;
mod tailing;
