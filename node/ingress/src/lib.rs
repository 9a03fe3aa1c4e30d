//! The HTTP proxy of one node.
//!
//! A [`Proxy`] serves the routes and certificates of a [`Table`](table::Table) on listening sockets. It runs on
//! one thread, so a request takes no lock. This crate does not know the cluster, and
//! does not obtain certificates. See docs/design/ingress.md.

mod body;
mod bounds;
mod client;
mod error;
mod filters;
mod headers;
mod http2;
mod matcher;
mod memory;
pub mod process;
mod proxy;
pub mod report;
mod request;
mod router;
pub mod rule;
mod scope;
mod site;
pub mod table;
mod tasks;
mod tls;
mod url;

pub use error::Error;
pub use proxy::{Faults, Proxy};
pub use router::check;
pub use url::Scheme;
