//! Alerts without I/O: the rules, the decisions about messages, and their formats.
//!
//! Time is an argument. `node/src/alerts` runs this code and delivers the messages; see docs/design/alerts.md.

mod engine;
mod entry;
pub mod federation;
mod format;
pub mod last_line;
mod machine;
mod mail;
mod policy;
mod problem;
mod service;
mod slot;
mod survey;
mod text;

pub use engine::Engine;
pub use entry::{AlertEntry, AlertState, entries};
pub use format::{Post, post};
pub use machine::{MachineFacts, machine_problems};
pub use mail::Addresses;
pub use policy::{Policy, RuleSettings, condition};
pub use problem::{no_quorum, one_line};
pub use survey::Survey;
pub use text::Letter;
