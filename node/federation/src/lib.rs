//! The running parts of a hub and of a site.
//!
//! Each part is a module of functions that take the [`Federation`]. The crate `swarm-fleet` makes the decisions.

pub mod alerts;
pub mod bundle;
pub mod commands;
pub mod deploys;
mod error;
mod exports;
mod federation;
mod handlers;
pub mod hub;
pub mod link;
mod lock;
mod memory;
mod pace;
mod queries;
pub mod site;
pub mod tenants;
mod transfer;
mod wiring;

pub use error::Error;
pub use federation::Federation;
pub use wiring::{Apis, run};
