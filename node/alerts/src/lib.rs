//! Promises without I/O: the rules that find the broken ones, the decisions about messages, and their formats.
//!
//! Time is an argument. `node/src/alerts` runs this code and delivers the messages; see docs/design/alerts.md.

mod absence;
mod advice;
pub mod cluster;
mod crowding;
pub mod data;
mod engine;
mod entry;
mod expiry;
mod fault;
pub mod federation;
mod format;
mod job;
pub mod last_line;
mod machine;
mod mail;
mod nodes;
mod objects;
mod pod;
mod policy;
mod problem;
mod restarts;
mod returns;
mod routes;
mod service;
mod slot;
mod starts;
mod survey;
mod text;

pub use absence::{Absence, Absences};
pub use advice::{Advice, Verb};
pub use engine::{Engine, for_everyone};
pub use entry::{AlertEntry, AlertState, entries};
pub use fault::Fault;
pub use format::{Post, post};
pub use machine::{Disk, MachineFacts, Obstacle, StoredCertificate, machine_problems};
pub use mail::Addresses;
pub use nodes::Announcements;
pub use policy::{Policy, RuleSettings, condition};
pub use problem::{no_quorum, one_line, qualified};
pub use service::shortage;
pub use starts::Starts;
pub use survey::Survey;
pub use text::Letter;
