//! The link's formats and limits, without a cluster.

mod connections;
mod formats;
