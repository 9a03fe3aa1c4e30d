//! The identity of tasks: signed tokens, their files in containers, and the ways from a task to the APIs.

mod entrances;
mod files;
mod presence;
pub(crate) mod signing;
pub mod token;
pub(crate) mod tunnel;

pub(crate) use entrances::Entrances;
pub use entrances::{Arrival, INSIDE, Share, on_host};
pub use presence::Identities;
pub(crate) use presence::Presence;

/// The start of the names of the variables that tell a task where the API is.
pub(crate) const VARIABLE_PREFIX: &str = "KUBERNETES_";
