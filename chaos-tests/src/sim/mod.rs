//! Simulates whole clusters in one process from one seed. Real nodes run with a simulated network, disk, clock and
//! runtime. A run first injects faults and then requires the cluster to converge.
//!
//! Each run uses a single thread and paused time, so simulated hours take seconds. A failed run prints its seed,
//! so that the run can be replayed (see docs/design/simulation.md). Errors that occur only with a real kernel are
//! left to the tests with real clusters in `real`.

pub mod chance;
pub mod clock;
pub mod cluster;
pub mod converge;
pub mod faults;
mod final_log;
mod history_check;
mod images;
mod incident;
pub mod invariants;
pub mod ledger;
pub mod observer;
pub mod residents;
pub mod run;
pub mod scenarios;
pub mod trace;
pub mod workload;
pub mod world;

pub use cluster::{Cluster, Kill, Shape};
pub use run::{Report, random, scenario};
