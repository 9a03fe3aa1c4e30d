//! The specs of services: Docker's form and that of swarm.
//!
//! `types` has Docker's form, `to_docker` makes it, and `from_docker` changes a spec by what a client sends.
//! Clients send whole specs back. Only what differs from the shown one is changed, so a service keeps the settings
//! that Docker does not have.

mod container;
mod from_docker;
mod merge;
mod mounts;
#[cfg(test)]
mod tests;
mod to_docker;
pub(crate) mod types;
mod units;

pub(crate) use container::{health_probe, ulimit};
pub(crate) use from_docker::{Client, Networks, changed, empty, targets};
pub(crate) use mounts::from_docker as mount;
pub(crate) use to_docker::{endpoint_ports, template};
pub(crate) use types::ServiceSpec;
pub(crate) use units::{milli_cpus, millis, non_empty};
