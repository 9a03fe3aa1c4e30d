//! The providers of DNS-01, and the lookups before an order and before a validation.

mod cloudflare;
mod provider;
mod resolver;
mod update;
mod wire;

pub use cloudflare::Cloudflare;
pub use provider::Provider;
pub(crate) use provider::{add, remove};
pub(crate) use resolver::Resolver;
pub use update::Rfc2136;
