//! Sends assignments from the leader to the agents. Each node gets its own part of the view, in incremental
//! updates.
//!
//! A *session* is the connection between the leader and one agent. The module `session` has the leader's end, and
//! the module `agent` has the agent's end.

pub mod assignments;
pub mod client;
mod interest;
mod rate_limit;
mod secrets;
pub mod session;
pub mod wire;
