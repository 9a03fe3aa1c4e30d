//! Deletes stale conntrack entries. Otherwise the kernel keeps an entry, and its old destination, for as long as
//! the client sends packets.

use std::io;
use std::net::{IpAddr, SocketAddr};

use super::family::Family;
use super::netlink::{Attributes, Netlink, Request, attribute};

/// Kinds of messages, from `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.
const CONNECTIONS: u16 = 1;
const LIST: u16 = CONNECTIONS << 8 | 1;
const DELETE: u16 = CONNECTIONS << 8 | 2;
const UDP: u8 = 17;
/// Length of `struct nfgenmsg`.
const HEADER: usize = 4;
/// The two directions of a connection, and its status.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
/// A direction has the attributes `ADDRESSES` and `PROTOCOL`. `NUMBER` is the protocol number within `PROTOCOL`.
const ADDRESSES: u16 = 1;
const PROTOCOL: u16 = 2;
const NUMBER: u16 = 1;

/// A kind of conntrack entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flows {
    /// UDP entries.
    Datagrams,
    /// Entries of any protocol that have not seen a reply.
    Unanswered,
}

/// The conntrack table of the network namespace in which this value was created.
#[derive(Debug)]
pub(crate) struct Connections(Netlink, Family);

impl Connections {
    pub(crate) fn of(family: Family) -> io::Result<Self> {
        Ok(Self(Netlink::firewall()?, family))
    }

    /// Deletes the entries of the given kind for which `is_stale` returns true. `is_stale` is called with the
    /// source address of the entry's reply direction. The search takes milliseconds even if there are no entries,
    /// because the kernel has one hash table for all network namespaces.
    pub(crate) fn forget(
        &mut self,
        flows: Flows,
        is_stale: &dyn Fn(SocketAddr) -> bool,
    ) -> io::Result<()> {
        let header: [u8; HEADER] = [self.1.number(), 0, 0, 0];
        for connection in self.0.list(Request::new(LIST, 0, &header, &filter(flows)))? {
            let Some(tuple) = to_delete(&connection, flows, is_stale) else { continue };
            let mut attributes = Attributes::default();
            attributes.nest(ORIGINAL, |inner| {
                inner.raw(tuple);
            });
            match self.0.one(Request::new(DELETE, 0, &header, &attributes)) {
                // The connection has just ended, so its entry is already gone.
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) => {}
                done => done?,
            }
        }
        Ok(())
    }
}

/// A filter that makes the kernel omit the entries of other protocols from a dump.
fn filter(flows: Flows) -> Attributes {
    const FILTER: u16 = 25;
    const BY_PROTOCOL: u32 = 1 << 3;
    let mut attributes = Attributes::default();
    if flows == Flows::Datagrams {
        attributes.nest(ORIGINAL, |tuple| {
            tuple.nest(PROTOCOL, |protocol| {
                protocol.bytes(NUMBER, &[UDP]);
            });
        });
        attributes.nest(FILTER, |flags| {
            flags.number(ORIGINAL, BY_PROTOCOL).number(REPLY, 0);
        });
    }
    attributes
}

/// The tuple (addresses, protocol and ports) of a connection's original direction. `None` unless the connection is
/// of the kind `flows` and the source of its replies is stale.
fn to_delete(
    connection: &[u8],
    flows: Flows,
    is_stale: impl Fn(SocketAddr) -> bool,
) -> Option<&[u8]> {
    const SOURCE: u16 = 1;
    const IPV6_SOURCE: u16 = 3;
    const SOURCE_PORT: u16 = 2;
    const SEEN_REPLY: u8 = 2;
    let attributes = connection.get(HEADER..)?;
    let (original, reply) = (attribute(attributes, ORIGINAL)?, attribute(attributes, REPLY)?);
    let (addresses, protocol) = (attribute(reply, ADDRESSES)?, attribute(reply, PROTOCOL)?);
    let from = match attribute(addresses, SOURCE) {
        Some(ipv4) => IpAddr::from(*ipv4.first_chunk::<4>()?),
        None => IpAddr::from(*attribute(addresses, IPV6_SOURCE)?.first_chunk::<16>()?),
    };
    let port = u16::from_be_bytes(attribute(protocol, SOURCE_PORT)?.try_into().ok()?);
    let is_of_kind = match flows {
        Flows::Datagrams => attribute(protocol, NUMBER)? == [UDP],
        Flows::Unanswered => attribute(attributes, STATUS)?.last()? & SEEN_REPLY == 0,
    };
    (is_of_kind && is_stale(SocketAddr::new(from, port))).then_some(original)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stale_entries_of_the_kind_are_selected() {
        let is_selected = |flows, protocol: u8, status: u32, task: [u8; 4]| {
            let mut all = Attributes::default();
            all.raw(&[0; HEADER]).word(STATUS, status).nest(ORIGINAL, |one| {
                one.raw(b"itself12");
            });
            all.nest(REPLY, |reply| {
                reply.nest(ADDRESSES, |both| {
                    both.bytes(1, &task).bytes(2, &[10, 0, 0, 9]);
                });
                reply.nest(PROTOCOL, |inner| {
                    inner.bytes(1, &[protocol]).bytes(2, &[0, 53]);
                });
            });
            let is_stale = |task| task == SocketAddr::from(([10, 0, 0, 1], 53));
            to_delete(all.as_slice(), flows, is_stale) == Some(&b"itself12"[..])
        };
        assert!(is_selected(Flows::Datagrams, UDP, 10, [10, 0, 0, 1]));
        assert!(!is_selected(Flows::Datagrams, UDP, 10, [10, 0, 0, 2]));
        assert!(!is_selected(Flows::Datagrams, 6, 8, [10, 0, 0, 1]));
        assert!(is_selected(Flows::Unanswered, 6, 8, [10, 0, 0, 1]));
        assert!(!is_selected(Flows::Unanswered, 6, 10, [10, 0, 0, 1]));
    }
}
