//! Sends assignments from the leader to the agents. Each node gets its own part of the view, in incremental
//! updates.
//!
//! `session` is the leader's end of a session; the agent's end is in `agent`.

pub mod assignments;
mod rate_limit;
mod secrets;
pub mod session;
pub mod wire;
