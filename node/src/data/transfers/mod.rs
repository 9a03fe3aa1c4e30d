//! Moves and restores of volumes: their planning, and the steps that their nodes take.
//! See docs/design/transfers.md.

pub(crate) mod driver;
mod expiry;
mod images;
pub(crate) mod link;
pub(crate) mod plan;
mod report;

pub use plan::{plan_copy, plan_drain, plan_move, plan_restore};
pub use swarm_volumes::replaced_suffix;
