//! The HTTP client for servers outside the cluster: names, proxies, TLS and reused connections.
//!
//! [`Web`] sends single requests. The public modules are for clients with their own redirects and retries.

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

pub mod address;
pub mod dial;
pub mod exchange;
pub mod fence;
pub mod pool;
pub mod proxy;
pub mod route;
pub mod tls;
mod web;
mod web_url;

pub use dial::host_addresses;
pub use proxy::Proxies;
pub use route::Stream as WebStream;
pub use web::{Web, WebAnswer};
pub use web_url::{WebUrl, check_authorities, check_header};
