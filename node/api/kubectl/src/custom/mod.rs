//! The steps of a write that follow from the schema of its kind, and all else that is special about custom
//! resources and their definitions. Nothing here stores an object.

mod columns;
mod definitions;
#[cfg(feature = "testing")]
pub(crate) mod fuzz;
mod messages;
mod path;
mod pruning;
mod rules;
mod scale;
mod status;
mod steps;
mod structure;
mod values;

pub(crate) use columns::{cells, columns};
pub(crate) use path::Path;
pub(crate) use scale::{scale, set_replicas};
pub(crate) use status::{CLEANUP, begin_deletion, set_status};
pub(crate) use steps::{default, prune, validate};
