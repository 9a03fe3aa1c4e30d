//! The rate at which one manager begins handshakes. It knows addresses, but no sites.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

/// Handshakes in one second.
pub const RATE: u32 = 200;
/// Handshakes of one address in one second. Many sites can share the address of a NAT.
pub const RATE_PER_ADDRESS: u32 = 100;
/// Handshakes in one second with senders whose address may be forged.
pub const RATE_UNPROVEN: u32 = 16;

/// What happens to a first packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The handshake begins.
    Accept,
    /// The sender must first show that it receives packets at its address.
    Prove,
    /// The sender must come back later.
    Refuse,
}

/// The handshakes of the current second.
#[derive(Debug, Default)]
pub struct Admission {
    second: u64,
    total: u32,
    by_address: BTreeMap<IpAddr, u32>,
}

impl Admission {
    /// Decides about a first packet that arrives in `second`.
    pub fn judge(&mut self, second: u64, from: IpAddr, proven: bool) -> Verdict {
        if second != self.second {
            *self = Self { second, ..Self::default() };
        }
        if self.total >= RATE {
            return Verdict::Refuse;
        }
        if !proven && self.total >= RATE_UNPROVEN {
            return Verdict::Prove;
        }
        let from = match from.to_canonical() {
            // One machine can use a whole /64.
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64).into(),
            ip @ IpAddr::V4(_) => ip,
        };
        let count = self.by_address.entry(from).or_default();
        if *count >= RATE_PER_ADDRESS {
            return Verdict::Refuse;
        }
        *count += 1;
        self.total += 1;
        Verdict::Accept
    }
}
