//! The resource use of this node and its tasks: the sampler, and the answers that are made from its samples.

mod counters;
pub(crate) mod load;
pub(crate) mod meter;
mod own_series;
pub(crate) mod part;
pub(crate) mod remote;
mod route_series;
pub mod sampler;
pub(crate) mod sampling;
