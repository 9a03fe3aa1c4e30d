//! Parsers for the values of command line options. Each takes a string and returns a value, or the reason why the
//! string is invalid.
//!
//! Durations, sizes and lists of words are parsed by `swarm-manifest`, since they also occur in files.

pub mod address;
pub mod command;
pub mod config_mount;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod generic;
pub mod key_value;
pub mod mount;
pub mod network;
pub mod publish;
pub mod template;
pub mod timestamp;
