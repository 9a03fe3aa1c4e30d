//! The address families of netfilter.

/// The address family of a table of nftables, or of conntrack entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    Ipv4,
    Ipv6,
    /// The frames that arrive on one interface. Rules read their addresses as in IPv4.
    Device,
}

impl Family {
    /// The family's number in `include/uapi/linux/netfilter.h`.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Ipv4 => 2,
            Self::Ipv6 => 10,
            Self::Device => 5,
        }
    }
}
