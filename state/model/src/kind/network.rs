//! Networks, which connect the containers of services across all nodes.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::kind::Named;
use crate::labels::Labelled as _;
use crate::labels::validate_labels;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::owner::Owner;
use crate::spec_error::SpecError;
use crate::subnet::Subnet;

/// The name of the only network driver. It encrypts the packets between nodes.
pub const OVERLAY: &str = "overlay";
/// The prefix length of the subnets that the cluster chooses. Such a subnet has 4,094 usable addresses.
pub const PREFIX: u8 = 20;
/// The cluster chooses subnets in this range.
pub const POOL: Subnet = Subnet::new(Ipv4Addr::new(10, 128, 0, 0), 9);
/// When the cluster chooses a subnet, it avoids the address range around each node's address. This is the prefix
/// length of those ranges.
pub const SITE_PREFIX: u8 = 16;
/// The shortest and the longest prefix of a subnet.
const PREFIXES: std::ops::RangeInclusive<u8> = 8..=29;

/// The spec of a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[serde(remote = "Self")]
pub struct NetworkSpec {
    /// Unique among networks.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The driver; empty means `overlay`.
    #[serde(default)]
    pub driver: String,
    /// The addresses of services and tasks, like 10.0.1.0/24; chosen by the cluster when unset.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub subnet: Option<Subnet>,
    /// Whether the network's containers are cut off from the outside.
    #[serde(default)]
    pub internal: bool,
    /// The namespace. It cannot change.
    #[serde(default, skip_serializing_if = "Namespace::is_default")]
    pub namespace: Namespace,
    /// Who manages it.
    #[serde(skip)]
    pub owner: Owner,
    /// Whether the network has IPv6.
    #[serde(skip)]
    pub ipv6: bool,
}

impl Named for NetworkSpec {
    const ABOUT: &'static str = "networks that connect the containers of services on all nodes\n\n\
        `swarm service create --network NAME` adds the tasks of a service. They reach each other by name.";

    fn name(&self) -> &Name {
        &self.name
    }

    fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }

    fn validate(&self) -> Result<(), SpecError> {
        if !matches!(&*self.driver, "" | OVERLAY) {
            let reason = format!("\"{}\" is not a driver: the only one is {OVERLAY}", self.driver);
            return Err(SpecError::new("Driver", reason));
        }
        if let Some(subnet) = self.subnet {
            let first = subnet.first();
            let is_special =
                first.is_loopback() || first.is_link_local() || first.octets()[0] >= 224;
            if is_special || first.octets()[0] == 0 {
                let reason = format!("{subnet} is a reserved range: use a private subnet");
                return Err(SpecError::new("Subnet", reason));
            }
            if !PREFIXES.contains(&subnet.prefix()) {
                let (least, most) = PREFIXES.into_inner();
                let reason = format!("{subnet}: the prefix must be from /{least} to /{most}");
                return Err(SpecError::new("Subnet", reason));
            }
        }
        validate_labels("Labels", &self.all_labels())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_and_tiny_subnets_are_refused() {
        let check = |subnet: &str| {
            let spec = NetworkSpec {
                name: "shop".parse().expect("is a name"),
                labels: BTreeMap::new(),
                driver: String::new(),
                subnet: Some(subnet.parse().expect("is a subnet")),
                internal: false,
                ipv6: false,
                namespace: Default::default(),
                owner: Default::default(),
            };
            spec.validate().err().map(|error| error.reason)
        };
        assert_eq!(check("10.0.0.0/24"), None);
        for special in ["127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/8", "0.0.0.0/8"] {
            assert!(
                check(special).is_some_and(|reason| reason.contains("reserved range")),
                "{special}"
            );
        }
        assert!(check("10.0.0.0/30").is_some_and(|reason| reason.contains("from /8 to /29")));
    }
}
