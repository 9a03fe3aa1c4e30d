//! The identity of tasks: signed tokens, their files in containers, and the ways from a task to the APIs.

pub(crate) mod entrances;
mod files;
pub(crate) mod part;
mod presence;
pub(crate) mod signing;
pub(crate) mod tunnel;

pub(crate) use presence::identities;
