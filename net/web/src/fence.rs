//! Keeps the requests of an untrusted user away from certain addresses.
//!
//! A name is resolved once, and the connection uses the checked addresses. A name that changes its address in
//! between therefore gains nothing.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};

use crate::dial::host_addresses;

/// Decides which addresses a client may connect to.
pub trait Fence: Debug + Send + Sync {
    /// Why `address` must not be reached; `None` if it may.
    fn refusal(&self, address: IpAddr) -> Option<String>;
}

/// Whether `address` means nothing outside of its machine or site.
pub fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(it) => {
            // RFC 6598 has the addresses of carriers' NATs, which VPNs use too.
            let is_shared = matches!(it.octets(), [100, 64..128, ..]);
            it.is_private() || it.is_loopback() || it.is_link_local() || is_shared
        }
        IpAddr::V6(it) => it.is_unique_local() || it.is_loopback() || it.is_unicast_link_local(),
    }
}

/// The addresses of `host`, if `fence` allows all of them. Behind a proxy, a name may have none.
///
/// # Errors
/// When the name is unknown, or the fence refuses one of its addresses.
pub async fn checked(
    fence: &dyn Fence,
    (host, port): (&str, u16),
    has_proxy: bool,
) -> io::Result<Vec<SocketAddr>> {
    let found = match host_addresses(host, port).await {
        Err(_unknown) if has_proxy => Vec::new(),
        found => found?,
    };
    match found.iter().find_map(|it| fence.refusal(it.ip().to_canonical())) {
        Some(why) => Err(io::Error::new(io::ErrorKind::PermissionDenied, why)),
        None => Ok(found),
    }
}
