//! Metrics for Prometheus, and resource use for people. All routes read the local replica, and need no quorum.

mod containers;
pub(crate) mod discovery;
mod federation;
pub(crate) mod history;
mod objects;
pub(crate) mod scrape;
mod survey;
pub(crate) mod usage;
mod workload;
