//! Translates service specs between Docker's form and the native one.
//!
//! `types` defines Docker's form, `to_docker` converts a native spec to that form, and `from_docker` applies a
//! spec in that form to a native spec. Clients send the whole spec back with each update. In this module, `shown`
//! is the current spec in Docker's form, and `wanted` is the spec that the client sent. Only the differences
//! between the two specs are applied, so a service keeps the settings that Docker does not have.

mod container;
mod from_docker;
mod merge;
mod mounts;
mod request;
pub(crate) mod round_trip;
pub(crate) mod stored;
#[cfg(test)]
mod tests;
mod to_docker;
pub(crate) mod types;
mod units;

pub(crate) use container::{health_probe, ulimit};
pub(crate) use from_docker::{Client, Networks, changed, empty, targets};
pub(crate) use mounts::{from_docker as mount, stays_writable};
pub(crate) use request::Request;
pub(crate) use to_docker::{endpoint_ports, template};
pub(crate) use types::ServiceSpec;
pub(crate) use units::{milli_cpus, millis, non_empty};
