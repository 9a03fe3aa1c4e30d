//! Brings the images and programs of releases from the hub to its sites, and installs programs.
//!
//! Programs are blobs in the cluster's image store, so they travel and are kept like layers.

pub(crate) mod bases;
mod download;
mod holds;
mod install;
pub(crate) mod ledger;
mod memory;
pub(crate) mod payload;
mod request;
mod serve;
mod stock;

pub(crate) use download::{download, keep, verify};
pub(crate) use holds::protect;
pub(crate) use install::{install, may_install};
pub(crate) use ledger::downloaded;
pub(crate) use memory::Memory;
pub(crate) use serve::serve;
pub(crate) use stock::stock;
