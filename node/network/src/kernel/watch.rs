//! Detects when another program changes an nftables table, for example with `nft flush ruleset`.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::netlink::{NETFILTER, SocketAddrNetlink};
use rustix::net::{
    AddressFamily, RecvFlags, SocketFlags, SocketType, bind, getsockname, recv, socket_with,
};

use super::firewall::Table;
use super::netlink::{attribute, messages};

/// The netlink multicast group that announces changes of nftables: `NFNLGRP_NFTABLES`.
const GROUP: u32 = 1 << 6;

/// A subscription to the changes of some tables.
#[derive(Debug)]
pub(crate) struct Watch {
    socket: OwnedFd,
    /// The name of each table as the kernel reports it, and the port id of the socket that owns the table.
    tables: Vec<(Vec<u8>, u32)>,
}

impl Watch {
    /// Watches tables of the calling thread's network namespace.
    pub(crate) fn new(tables: &[&Table]) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(NETFILTER))?;
        bind(&socket, &SocketAddrNetlink::new(0, GROUP))?;
        let known =
            |table: &&Table| Ok(([table.name().as_bytes(), &[0]].concat(), table.socket()?));
        Ok(Self { socket, tables: tables.iter().map(known).collect::<io::Result<_>>()? })
    }

    /// Pauses or resumes the subscription. A pause makes large changes faster: while any subscriber exists on the
    /// machine, the kernel writes a notification for each changed element in any namespace. Writing the
    /// notifications takes three times as long as the change itself.
    pub(crate) fn listen(&self, is_on: bool) -> io::Result<()> {
        let own = SocketAddrNetlink::try_from(getsockname(&self.socket)?)?.pid();
        Ok(bind(&self.socket, &SocketAddrNetlink::new(own, if is_on { GROUP } else { 0 }))?)
    }

    /// The socket that becomes readable after a change.
    pub(super) fn socket(&self) -> &OwnedFd {
        &self.socket
    }

    /// Whether another program may have changed one of the tables since the last call.
    pub(super) fn is_changed(&self) -> bool {
        let (mut buffer, mut is_changed) = (vec![0; 32 << 10], false);
        loop {
            match recv(&self.socket, &mut *buffer, RecvFlags::empty()) {
                Ok((length, _)) => is_changed |= self.concerns(&buffer[..length.min(buffer.len())]),
                // The socket's buffer overflowed, so notifications were lost.
                Err(Errno::NOBUFS) => is_changed = true,
                Err(_none) => return is_changed,
            }
        }
    }

    fn concerns(&self, changes: &[u8]) -> bool {
        const TABLE: u16 = 1;
        const HEADER: usize = 4;
        messages(changes).iter().any(|change| {
            let attributes = change.body.get(HEADER..).unwrap_or_default();
            let table = attribute(attributes, TABLE);
            self.tables.iter().any(|(name, own)| table == Some(name) && change.cause != *own)
        })
    }
}
