//! Sends assignments from the leader to the agents: each node gets its part of the view, as differences.
//!
//! `session` is the leader's end of a session; the agent's end is in `agent`.

pub mod assignments;
mod rate_limit;
mod secrets;
pub mod session;
pub mod wire;
