//! The specs of services: Docker's form and that of swarm.
//!
//! `types` has Docker's form, `shown` makes it from a spec, and `given` changes a spec by what a client sends.
//! Clients send whole specs back. Only what differs from the shown one is changed, so a service keeps the settings
//! that Docker does not have.

mod container;
mod given;
mod mounts;
mod renewed;
mod shown;
#[cfg(test)]
mod tests;
pub(crate) mod types;
mod units;

pub(crate) use container::{check, ulimit};
pub(crate) use given::{Client, Networks, changed, empty, targets};
pub(crate) use mounts::given as mount;
pub(crate) use shown::{endpoint_ports, template};
pub(crate) use types::ServiceSpec;
pub(crate) use units::{filled, milli_cpus, millis};
