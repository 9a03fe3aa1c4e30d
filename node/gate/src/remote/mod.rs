//! The questions that the APIs ask of any node, and the answers.

pub mod backups;
pub mod checkup_messages;
pub mod finding;
pub mod metrics;
pub mod request;
pub mod top;

use std::time::Duration;

/// Interval of the caller's keep-alive messages.
pub const PING: Duration = Duration::from_millis(400);
