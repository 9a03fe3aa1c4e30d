//! `exec`, `attach` and `portforward`: requests that upgrade their connection to a WebSocket or to SPDY.
//!
//! All queues are bounded. If one side does not read, the other side has to wait.

mod console;
mod exec;
mod forward;
mod handshake;
mod link;
mod output;
mod spdy;
mod spdy_headers;
mod spdy_link;
#[cfg(test)]
mod tests;

pub(crate) use exec::{attach, exec};
pub(crate) use forward::forward;
pub(crate) use output::output;

/// The message if a session ends without a result.
const LOST: &str = "the session with the pod was lost";
