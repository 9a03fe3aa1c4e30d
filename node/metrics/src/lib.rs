//! The resource use of one node: the counters of its machine, its history, and the text that Prometheus reads.
//!
//! The crate has no timer, and knows neither the cluster nor its callers.

mod archive;
pub mod codec;
mod exposition;
mod gauges;
mod history;
pub mod machine;
mod ring;
mod series;

pub use archive::Archive;
pub use exposition::{Exposition, Format, Labels};
pub use gauges::{DiskTrend, Gauges, MachineMeter};
pub use history::{BYTES_MAX, History, Key, Window};
pub use machine::Space;
pub use series::{INTERVAL, Level, Point};
