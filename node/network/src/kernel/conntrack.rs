//! Deletes stale conntrack entries of UDP. Otherwise the kernel keeps an entry, and its old destination, for as
//! long as the client sends packets.

use std::io;
use std::net::SocketAddrV4;

use super::family::Family;
use super::netlink::{Attributes, Netlink, Request, attribute};

/// Kinds of messages, from `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.
const CONNECTIONS: u16 = 1;
const LIST: u16 = CONNECTIONS << 8 | 1;
const DELETE: u16 = CONNECTIONS << 8 | 2;
const UDP: u8 = 17;
/// `struct nfgenmsg` for IPv4.
const HEADER: [u8; 4] = [2, 0, 0, 0];

/// The connections of the network namespace in which this value was created.
#[derive(Debug)]
pub(crate) struct Connections(Netlink, Family);

impl Connections {
    /// The connections of IPv4.
    pub(crate) fn here() -> io::Result<Self> {
        Self::of(Family::Ipv4)
    }

    pub(crate) fn of(family: Family) -> io::Result<Self> {
        Ok(Self(Netlink::firewall()?, family))
    }

    /// Deletes the UDP entries whose reply source `is_gone` selects. Of IPv6 addresses, it gets the last
    /// four bytes.
    pub(crate) fn forget(&mut self, is_gone: &dyn Fn(SocketAddrV4) -> bool) -> io::Result<()> {
        let mut header = HEADER;
        header[0] = self.1.number();
        let request = Request::new(LIST, 0, &header, &Attributes::default());
        for connection in self.0.list(request)? {
            let Some(tuple) = to_delete(&connection, is_gone) else { continue };
            let mut attributes = Attributes::default();
            attributes.nest(ORIGINAL, |inner| {
                inner.raw(tuple);
            });
            match self.0.one(Request::new(DELETE, 0, &header, &attributes)) {
                // It has just ended.
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) => {}
                done => done?,
            }
        }
        Ok(())
    }
}

/// The two directions of a connection, and the parts of one.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const ADDRESSES: u16 = 1;
const PROTOCOL: u16 = 2;

/// The original tuple of a connection, if it uses UDP and its reply source is gone.
fn to_delete(connection: &[u8], is_gone: impl Fn(SocketAddrV4) -> bool) -> Option<&[u8]> {
    const SOURCE: u16 = 1;
    const IPV6_SOURCE: u16 = 3;
    const NUMBER: u16 = 1;
    const SOURCE_PORT: u16 = 2;
    let attributes = connection.get(HEADER.len()..)?;
    let (original, reply) = (attribute(attributes, ORIGINAL)?, attribute(attributes, REPLY)?);
    let addresses = attribute(reply, ADDRESSES)?;
    let from = attribute(addresses, SOURCE).or_else(|| attribute(addresses, IPV6_SOURCE))?;
    let from: [u8; 4] = *from.last_chunk()?;
    let protocol = attribute(reply, PROTOCOL)?;
    let port = u16::from_be_bytes(attribute(protocol, SOURCE_PORT)?.try_into().ok()?);
    let is_udp = attribute(protocol, NUMBER)? == [UDP];
    (is_udp && is_gone(SocketAddrV4::new(from.into(), port))).then_some(original)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_datagrams_to_tasks_that_are_gone_are_selected() {
        let connection = |protocol: u8, task: [u8; 4]| {
            let mut all = Attributes::default();
            all.raw(&HEADER).nest(ORIGINAL, |one| {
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
            all.as_slice().to_vec()
        };
        let is_gone = |task| task == SocketAddrV4::new([10, 0, 0, 1].into(), 53);
        assert_eq!(to_delete(&connection(UDP, [10, 0, 0, 1]), is_gone), Some(&b"itself12"[..]));
        assert_eq!(to_delete(&connection(UDP, [10, 0, 0, 2]), is_gone), None);
        assert_eq!(to_delete(&connection(6, [10, 0, 0, 1]), is_gone), None);
    }
}
