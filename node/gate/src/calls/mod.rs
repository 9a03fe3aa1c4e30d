//! What a request can do with its pass, by subject.

mod alerts;
mod all_nodes;
mod autolock;
mod choices;
mod excerpts;
mod images;
mod metrics;
mod namespaces;
mod node_calls;
pub mod node_removal;
mod proposal;
pub(crate) mod shares;
mod signed;
pub(crate) mod trust;
pub(crate) mod views;
