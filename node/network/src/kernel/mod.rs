//! The kernel's part of a network: namespaces, interfaces, routes, nftables and TUN devices.
//!
//! Nothing here knows the cluster. All requests go straight to the kernel, so no program has to be installed.

mod conntrack;
mod discovery;
mod docker_forward;
mod events;
mod expression;
mod family;
mod firewall;
mod fragments;
mod host_addresses;
mod ipv6;
mod jumps;
mod key;
mod legacy_filter;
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
mod verdict;
mod watch;

pub(crate) use conntrack::{Connections, Flow, Flows};
pub(crate) use discovery::Discovery;
pub(crate) use docker_forward::{is_ufw_active, set_docker_rules};
pub(crate) use events::{LinkEvents, Wake, wait};
pub(crate) use expression::{Expression, Field, Header, Reply};
pub(crate) use family::Family;
pub(crate) use firewall::{Chain, Firewall, Hook, Map, Table, Value};
pub(crate) use fragments::{allow_fragments, forbid_fragments};
pub use host_addresses::is_floating_address;
pub(crate) use host_addresses::{HostAddress, HostLink};
pub(crate) use ipv6::{Ipv6Route, ipv6_interfaces, ipv6_setting, set_ipv6};
pub(crate) use key::{KeyField, interface_name};
pub(crate) use legacy_filter::LegacyFilter;
pub(crate) use link::{Ethernet, Links, VethPair};
pub(crate) use namespace::{NAMES, Namespace, in_new_namespace, within};
pub(crate) use ports::{Reservation, holder, listeners, owner};
pub(crate) use route::{PolicyRoute, Route};
pub(crate) use ruleset::{Contents, tables, tables_with};
pub(crate) use settings::{IPV4 as SETTINGS, disable_ipv6, set};
pub(crate) use signals::{await_sigterm, block_sigterm, ignore_termination_signals};
pub(crate) use tun::{HEADER as TUN_HEADER, Tap, Tun};
pub(crate) use watch::Watch;
