//! The side of the tasks: which one gets a request, and the connections to them.

mod backends;
mod connection;
mod forward;
mod target;
mod upload;

pub(crate) use backends::{Backends, Preference};
pub(crate) use forward::{Attempts, Relayed, forward};
pub(crate) use target::{Target, Targets};
pub(crate) use upload::{KEPT_BYTES, Upload};
