//! The LANs of this host: the interface for an address, and the other machines that use an address.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::advert::as_ipv6;
use super::types::Standing;
use crate::kernel::{Discovery, Ethernet, HostAddress, HostLink, Links};
use crate::time::pause;

/// The interfaces and addresses of this host, as of the last reading.
#[derive(Debug)]
pub(super) struct Lan {
    pub(super) kernel: Links,
    links: Vec<HostLink>,
    addresses: Vec<HostAddress>,
    pub(super) sockets: Vec<Arc<Discovery>>,
}

/// The bits that differ between the addresses in the subnet of `own`.
fn host_mask(own: &HostAddress) -> u128 {
    let unused = if own.ip.is_ipv4() { 96 } else { 0 };
    u128::MAX.checked_shr(unused + u32::from(own.prefix)).unwrap_or(0)
}

pub(super) fn used_by(user: Ethernet) -> Standing {
    let text = user.map(|it| format!("{it:02x}")).join(":");
    Standing::InUse(format!("the device with the MAC address {text}"))
}

impl Lan {
    pub(super) fn here() -> io::Result<Self> {
        Ok(Self {
            kernel: Links::here()?,
            links: Vec::new(),
            addresses: Vec::new(),
            sockets: Vec::new(),
        })
    }

    pub(super) fn read(&mut self) -> io::Result<()> {
        (self.links, self.addresses) = (self.kernel.ethernet_links()?, self.kernel.addresses()?);
        Ok(())
    }

    /// The interface whose subnet includes `ip`, with its address there.
    fn subnet(&self, ip: IpAddr) -> Option<(&HostLink, &HostAddress)> {
        let includes = |own: &&HostAddress| {
            !own.is_floating
                && own.ip.is_ipv4() == ip.is_ipv4()
                && (as_ipv6(own.ip).to_bits() ^ as_ipv6(ip).to_bits()) <= host_mask(own)
        };
        let all = self.addresses.iter().filter(includes);
        all.filter_map(|own| Some((self.links.iter().find(|it| it.index == own.index)?, own)))
            .min_by_key(|(link, own)| (!link.has_carrier, host_mask(own), link.index))
    }

    /// Whether this host reaches `ip` at the interface `index`, without a router or a tunnel.
    pub(super) fn is_near(&self, index: u32, ip: IpAddr) -> bool {
        ip.is_loopback() || self.subnet(ip).is_some_and(|it| it.0.index == index)
    }

    /// Whether `link` has the floating address `ip`.
    pub(super) fn has(&self, link: &HostLink, ip: IpAddr) -> bool {
        self.addresses.iter().any(|it| (it.index, it.ip) == (link.index, ip))
    }

    /// The interface that can hold `ip`, or the reason why there is none.
    pub(super) fn link_for(&self, ip: IpAddr) -> Result<HostLink, Standing> {
        if self.addresses.iter().any(|it| it.ip == ip && !it.is_floating) {
            return Err(Standing::InUse("an interface of the node".to_owned()));
        }
        let (link, own) = self.subnet(ip).ok_or(Standing::Outside)?;
        let (mask, bits) = (host_mask(own), as_ipv6(ip).to_bits());
        if bits & mask == 0 || ip.is_ipv4() && bits & mask == mask {
            return Err(Standing::InUse(
                "its subnet, as the network or broadcast address".to_owned(),
            ));
        }
        if !link.has_carrier {
            return Err(Standing::Unable(format!("{} has no carrier", link.name)));
        }
        Ok(link.clone())
    }

    /// The socket for the family of `ip`. It is opened at its first use.
    pub(super) fn socket(&mut self, ip: IpAddr) -> io::Result<Arc<Discovery>> {
        if let Some(open) = self.sockets.iter().find(|it| it.is_ipv4 == ip.is_ipv4()) {
            return Ok(open.clone());
        }
        let new = Arc::new(Discovery::open(ip.is_ipv4())?);
        self.sockets.push(new.clone());
        Ok(new)
    }

    /// See [`Discovery::users`]. A second interface of this host in the same LAN does not count.
    pub(super) fn users(&self) -> Vec<(IpAddr, Ethernet)> {
        let all = self.sockets.iter().flat_map(|it| it.users());
        all.filter(|(_, user)| self.links.iter().all(|it| it.ethernet != *user)).collect()
    }
}

/// Finds out whether this host could hold `addresses`, and whether they are free. Blocks for up to 0.6 s.
///
/// # Errors
/// When the interfaces cannot be read.
pub fn probe(addresses: &[IpAddr]) -> io::Result<BTreeMap<IpAddr, Standing>> {
    let (mut lan, mut found) = (Lan::here()?, BTreeMap::new());
    lan.read()?;
    found.extend(addresses.iter().map(|it| (*it, Standing::Standby)));
    for _ in 0..3 {
        for (&ip, standing) in found.iter_mut().filter(|it| *it.1 == Standing::Standby) {
            match lan.link_for(ip).map(|link| lan.socket(ip)?.probe(&link, ip)) {
                Ok(Ok(())) => {}
                Ok(Err(error)) => *standing = Standing::Unable(format!("cannot probe: {error}")),
                Err(other) => *standing = other,
            }
        }
        if found.values().any(|it| *it == Standing::Standby) {
            pause(Duration::from_millis(200));
        }
        for (ip, user) in lan.users() {
            found.entry(ip).and_modify(|it| *it = used_by(user));
        }
    }
    Ok(found)
}
