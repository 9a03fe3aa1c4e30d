//! ACME (RFC 8555) as steps that any leader can continue or repeat.

mod account;
mod challenge;
mod client;
mod order;
mod session;
mod signed;
mod window;

pub use account::Account;
pub use client::Acme;
