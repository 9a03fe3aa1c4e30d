//! The resource use of this node and its tasks: the sampler, and the answers that are made from its samples.

mod counters;
pub(crate) mod load;
mod messages;
pub(crate) mod meter;
mod own_series;
pub(crate) mod remote;
pub mod sampler;
pub(crate) mod sampling;

pub use messages::{Answer, Curve, POINTS_MAX, Question, Sample, Subjects, TaskUse, unix_seconds};
