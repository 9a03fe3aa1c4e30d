//! The kernel's part of a network: namespaces, interfaces, routes, nftables and TUN devices.
//!
//! Nothing here knows the cluster. All requests go through netlink, so no program has to be installed.

mod conntrack;
mod events;
mod expression;
mod firewall;
mod fragments;
mod link;
mod namespace;
mod netlink;
mod ports;
mod route;
mod ruleset;
mod settings;
mod signals;
mod transaction;
mod tun;
mod watch;

pub(crate) use conntrack::Connections;
pub(crate) use events::{LinkEvents, Wake, wait};
pub(crate) use expression::{Expression, Reply, Space};
pub(crate) use firewall::{Chain, Firewall, Hook, Map, Table, Value};
pub(crate) use fragments::{allow_fragments, forbid_fragments};
pub(crate) use link::{Ethernet, Links, Pair};
pub(crate) use namespace::{Namespace, apart, within};
pub(crate) use ports::{Reservation, holder};
pub(crate) use route::{Detour, Route};
pub(crate) use ruleset::{Contents, tables};
pub(crate) use settings::{IPV4 as SETTINGS, disable_ipv6, set};
pub(crate) use signals::ignore_requests_to_end;
pub(crate) use tun::{HEADER as TUN_HEADER, Tap, Tun};
pub(crate) use watch::Watch;
