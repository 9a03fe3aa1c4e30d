//! Allowances: what a namespace may use of the nodes and the cluster, beyond what its level permits.

use std::fmt;
use std::path::{Component, Path};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::name::Name;
use crate::placement::Constraint;
use crate::service::PRIORITY_MAX;
use crate::subnet::Subnet;

/// One allowance. It is stored in its text form, like `port=8000-8099`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Allowance {
    /// The first and the last port of a range that may be published.
    Ports(u16, u16),
    /// A directory or file of the nodes.
    Bind(AllowedBind),
    /// The path of a device, or the name of a generic resource.
    Device(String),
    /// The nodes on which tasks run. Without such an allowance, they run on any node.
    Node(Constraint),
    /// The key of a taint that may be tolerated.
    Toleration(String),
    /// The highest priority.
    Priority(u8),
    /// A network of the namespace `default`.
    Network(Name),
    /// Addresses and subnets that users may choose.
    Address(Subnet),
    /// A host of HTTP routes. A wildcard covers all names below its domain.
    Host(String),
    /// Tasks may run on nodes that cannot give them user ids of their own.
    HostUsers,
}

/// A path of the nodes that tasks may mount, with everything below it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AllowedBind {
    /// An absolute path without `..`.
    pub path: String,
    /// Whether only read-only mounts are allowed.
    pub read_only: bool,
}

impl AllowedBind {
    /// Whether this allows a mount of `path`, judged by the text. The node checks for links when it mounts.
    pub fn covers(&self, path: &str, read_only: bool) -> bool {
        is_plain(path) && Path::new(path).starts_with(&self.path) && (read_only || !self.read_only)
    }
}

fn is_plain(path: &str) -> bool {
    let climbs = Path::new(path).components().any(|it| it == Component::ParentDir);
    path.starts_with('/') && !climbs && !path.contains("{{") && !path.contains('\0')
}

/// A text is no allowance.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an allowance: use {expected}")]
pub struct ParseAllowanceError {
    text: String,
    expected: &'static str,
}

impl FromStr for Allowance {
    type Err = ParseAllowanceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (key, value) = text.trim().split_once('=').unwrap_or((text.trim(), ""));
        let word = (!value.is_empty() && value.chars().all(|it| it.is_ascii_graphic()))
            .then(|| value.to_owned());
        let (found, expected) = match key {
            "port" => (ports(value), "port=NUMBER or port=FIRST-LAST, from 1 to 65535"),
            "bind" => {
                (bind(value), "bind=PATH or bind=PATH:ro, with an absolute path other than /")
            }
            "device" => (word.map(Self::Device), "device=/dev/NAME or device=RESOURCE"),
            "node" => (
                value.parse().ok().map(Self::Node),
                "a constraint, like node=node.labels.team==shop",
            ),
            "toleration" => (word.map(Self::Toleration), "toleration=KEY"),
            "priority" => (
                value.parse().ok().filter(|it| *it <= PRIORITY_MAX).map(Self::Priority),
                "priority=NUMBER, up to 100",
            ),
            "network" => (value.parse().ok().map(Self::Network), "network=NAME"),
            "address" => {
                let subnet = value.parse().ok().or_else(|| value.parse().ok().map(Subnet::one));
                (subnet.map(Self::Address), "address=IP or a subnet, like address=172.28.0.0/16")
            }
            "host" => (
                word.filter(|it| crate::route::is_host(it)).map(Self::Host),
                "host=NAME or host=*.DOMAIN, in lower case",
            ),
            "host-users" => {
                (value.is_empty().then_some(Self::HostUsers), "host-users without a value")
            }
            _ => (
                None,
                "port=, bind=, device=, node=, toleration=, priority=, network=, address=, host= or host-users",
            ),
        };
        found
            .ok_or_else(|| ParseAllowanceError { text: text.chars().take(200).collect(), expected })
    }
}

fn ports(text: &str) -> Option<Allowance> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (0 < first && first <= last).then_some(Allowance::Ports(first, last))
}

fn bind(text: &str) -> Option<Allowance> {
    let (path, read_only) = match text.split_once(':') {
        Some((path, "ro")) => (path, true),
        Some((path, "rw")) => (path, false),
        Some(_) => return None,
        None => (text, false),
    };
    let parts = path.split('/').filter(|it| !matches!(*it, "" | "."));
    let normal: String = parts.flat_map(|it| ["/", it]).collect();
    (is_plain(path) && !normal.is_empty())
        .then_some(Allowance::Bind(AllowedBind { path: normal, read_only }))
}

impl fmt::Display for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ports(first, last) if first == last => write!(f, "port={first}"),
            Self::Ports(first, last) => write!(f, "port={first}-{last}"),
            Self::Bind(it) => {
                write!(f, "bind={}{}", it.path, if it.read_only { ":ro" } else { "" })
            }
            Self::Device(name) => write!(f, "device={name}"),
            Self::Node(constraint) => write!(f, "node={constraint}"),
            Self::Toleration(key) => write!(f, "toleration={key}"),
            Self::Priority(most) => write!(f, "priority={most}"),
            Self::Network(name) => write!(f, "network={name}"),
            Self::Address(subnet) => write!(f, "address={subnet}"),
            Self::Host(name) => write!(f, "host={name}"),
            Self::HostUsers => f.write_str("host-users"),
        }
    }
}

impl Serialize for Allowance {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Allowance {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowances_keep_their_text_and_bad_ones_are_refused() {
        let good = "port=80 port=8000-8099 bind=/srv/shop:ro device=/dev/ttyS0 priority=70 \
                    node=node.labels.team==shop toleration=gpu network=proxy address=172.28.0.0/16 host-users \
                    host=*.shop.example";
        for text in good.split(' ') {
            assert_eq!(text.parse::<Allowance>().map(|it| it.to_string()).as_deref(), Ok(text));
        }
        for text in
            "port=0 port=9-8 host=* bind=/ bind=/. bind=srv bind=/a/../b priority=101 host-users=no"
                .split(' ')
        {
            assert!(text.parse::<Allowance>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_bind_covers_only_what_is_below_it() {
        let bind = AllowedBind { path: "/srv/shop".to_owned(), read_only: true };
        assert!(bind.covers("/srv/shop", true) && bind.covers("/srv/shop/a/", true));
        assert!(!bind.covers("/srv/shop", false));
        for path in ["/srv/shop2", "/srv", "/srv/shop/../blog", "/srv/shop/{{.Service.Name}}"] {
            assert!(!bind.covers(path, true), "{path}");
        }
    }
}
