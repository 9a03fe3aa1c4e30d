//! The signed tokens of tasks, and their connections to the APIs.

pub mod arrival;
pub mod token;
