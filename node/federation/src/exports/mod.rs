//! Services across sites. Sites may have equal subnets, so TCP connections are proxied and no packet is routed.
//!
//! ```text
//! container ── its node ── its leader ══ hub ══ the exporter's leader ── the task's node ── task
//!              `proxy`     `outbound`   `relay`  `inbound`                `backends`
//! ```
//! The double line is one TLS session. A call within a site goes from `proxy` directly to `backends`.

mod addresses;
mod backends;
mod catalog;
mod inbound;
mod limit;
mod memory;
mod messages;
mod outbound;
mod proxy;
mod relay;
mod tunnel;

pub(crate) use self::backends::run as run_backends;
pub(crate) use self::inbound::serve;
pub(crate) use self::memory::Memory;
pub(crate) use self::outbound::run as run_outbound;
pub(crate) use self::proxy::run as run_proxy;
pub(crate) use self::relay::relay;
