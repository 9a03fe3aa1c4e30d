//! The address pool of `docker swarm init`, from which overlay networks get their subnets. Pure.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use swarm_model::network::{POOL, PREFIX};
use swarm_model::subnet::Subnet;

use crate::error::Error;

/// Docker's defaults.
const RANGE: &str = "10.0.0.0/8";
const SIZE: u8 = 24;
/// The shortest and the longest prefix of a network.
const PREFIXES: std::ops::RangeInclusive<u8> = 8..=29;
/// The assumed prefix length of the local network around a node's address.
const SITE_PREFIX: u8 = 16;

/// Address ranges, and the prefix length of the subnets in them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Pool {
    pub(super) ranges: Vec<Subnet>,
    pub(super) size: u8,
}

impl Pool {
    /// The pool that the cluster uses by default.
    pub(super) fn native() -> Self {
        Self { ranges: vec![POOL], size: PREFIX }
    }

    /// The pool that a request specifies. Empty `ranges` and a `size` of 0 select Docker's defaults.
    ///
    /// # Errors
    /// When a range is invalid, or smaller than its subnets.
    pub(super) fn new(ranges: &[String], size: u8) -> Result<Self, Error> {
        let size = if size == 0 { SIZE } else { size };
        if !PREFIXES.contains(&size) {
            return Err(Error::invalid(format!("SubnetSize must be from 8 to 29, not {size}")));
        }
        let parse = |text: &str| match text.parse::<Subnet>() {
            Ok(range) if (*PREFIXES.start()..=size).contains(&range.prefix()) => Ok(range),
            Ok(range) => Err(format!("the prefix of {range} must be from /8 to /{size}")),
            Err(error) => Err(error.to_string()),
        };
        let texts = ranges.iter().map(String::as_str).chain(ranges.is_empty().then_some(RANGE));
        let ranges = texts.map(parse).collect::<Result<_, _>>();
        let ranges = ranges.map_err(|why| Error::invalid(format!("DefaultAddrPool: {why}")))?;
        Ok(Self { ranges, size })
    }

    /// Chooses a subnet that overlaps none of `taken` and contains no address of `nodes`. Subnets within the
    /// cluster's default range ([`POOL`]) are tried first, because few local networks use that range.
    pub(crate) fn choose(&self, taken: &[Subnet], nodes: &[Ipv4Addr]) -> Option<Subnet> {
        let parts = || self.ranges.iter().flat_map(|range| range.parts(self.size));
        let is_free = |part: Subnet, prefix: u8| {
            let around = nodes.iter().map(|address| Subnet::around(*address, prefix));
            !around.chain(taken.iter().copied()).any(|other| other.overlaps(part))
        };
        let preferred = parts().find(|it| POOL.contains(it.first()) && is_free(*it, SITE_PREFIX));
        preferred.or_else(|| parts().find(|part| is_free(*part, 32)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(ranges: &[&str], size: u8) -> Result<Pool, Error> {
        Pool::new(&ranges.iter().map(ToString::to_string).collect::<Vec<_>>(), size)
    }

    #[test]
    fn subnets_avoid_networks_and_nodes() {
        let check = |ranges: &[&str], size, taken: &str, node: [u8; 4]| {
            let taken = [taken.parse().expect("is a subnet")];
            let chosen = pool(ranges, size).expect("is valid").choose(&taken, &[node.into()]);
            chosen.map(|subnet| subnet.to_string()).unwrap_or_default()
        };
        assert_eq!(check(&[], 0, "10.128.0.0/20", [10, 0, 0, 5]), "10.128.16.0/24");
        assert_eq!(check(&[], 26, "10.9.0.0/24", [10, 128, 3, 5]), "10.129.0.0/26");
        let two = ["172.20.0.0/24", "172.21.0.0/23"];
        assert_eq!(check(&two, 24, "172.20.0.0/16", [172, 21, 0, 9]), "172.21.1.0/24");
        assert_eq!(check(&two[..1], 24, "172.20.0.0/25", [10, 0, 0, 5]), "");
    }

    #[test]
    fn a_pool_without_room_for_a_subnet_is_refused() {
        for (range, size) in [("10.0.0.0/25", 24), ("10.0.0.0/8", 30), ("fd00::/8", 24)] {
            assert!(pool(&[range], size).is_err(), "{range} {size}");
        }
    }
}
