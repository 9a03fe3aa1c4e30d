//! Hubs and sites of real daemons.

mod access;
mod agent;
mod answers;
mod bundles;
mod dev;
mod distant;
mod exports;
mod fleets;
mod hub;
mod kinds;
pub(crate) mod lab;
mod layered;
mod links;
mod monitoring;
mod signatures;
mod transfers;
