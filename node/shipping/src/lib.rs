//! Sends the logs of one node to log sinks. It does not know the cluster.
//!
//! The log files are the buffer. A [`Shipper`] keeps a cursor for each sink and log, and a [`Client`] speaks the
//! protocol of one sink. See docs/design/log-shipping.md.

mod buffer;
mod client;
mod eviction;
pub mod journal;
mod json;
mod progress;
mod reader;
mod record;
mod sender;
mod shipper;
mod source;
mod syslog;
mod target;

pub use client::{Client, Deliver, Fault};
pub use progress::{SinkStatus, SinkStatuses};
pub use record::{Host, Origin, Record};
pub use shipper::Shipper;
pub use target::Target;
