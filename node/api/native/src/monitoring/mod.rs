//! The routes that show how the cluster is doing, and those for alerts and log sinks.

pub(crate) mod alerts;
pub(crate) mod audit_search;
pub(crate) mod channels;
pub(crate) mod checkup;
pub(crate) mod disk_usage;
pub(crate) mod disk_writes;
pub(crate) mod events;
pub(crate) mod log_sinks;
pub(crate) mod risks;
pub(crate) mod summary;
