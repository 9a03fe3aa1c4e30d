//! Waits for changes that others make in the kernel, and for signals of other threads.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::{Errno, read, write};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with};

use super::watch::Watch;

/// `RTNLGRP_LINK` and `RTNLGRP_IPV4_NETCONF` as bits: interfaces, and their settings for IPv4.
const GROUPS: u32 = 1 | 1 << 23;
/// Changes within this time are reported together.
const GATHER: Duration = Duration::from_millis(20);
/// The longest series that is reported together.
const SERIES_MAX: u32 = 25;

/// Reports changes of the interfaces in one network namespace.
#[derive(Debug)]
pub(crate) struct LinkEvents(OwnedFd);

impl LinkEvents {
    /// Reports the changes in the network namespace of the calling thread.
    pub(crate) fn here() -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
        bind(&socket, &SocketAddrNetlink::new(0, GROUPS))?;
        Ok(Self(socket))
    }

    /// Discards what has been reported. If there was too much for the kernel's buffer, that is reported as well.
    fn forget(&self) {
        let mut message = [0; 4096];
        while !matches!(recv(&self.0, &mut message, RecvFlags::TRUNC), Err(Errno::AGAIN)) {}
    }
}

/// Wakes a thread that waits for events.
#[derive(Debug)]
pub(crate) struct Wake(OwnedFd);

impl Wake {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Ends the present call of [`wait`], or the next one.
    pub(crate) fn notify(&self) {
        write(&self.0, &1_u64.to_ne_bytes()).ok();
    }

    fn forget(&self) {
        read(&self.0, &mut [0; 8]).ok();
    }
}

/// Waits until something has happened, and then for a moment of rest; without an event, at most for `patience`.
/// Returns whether one of the tables may have been changed by somebody else.
pub(crate) fn wait(
    links: &[LinkEvents],
    tables: &Watch,
    wake: &Wake,
    patience: Option<Duration>,
) -> bool {
    let sockets = links.iter().map(|links| &links.0).chain([tables.socket(), &wake.0]);
    let mut sockets: Vec<_> = sockets.map(|it| PollFd::new(it, PollFlags::IN)).collect();
    let (mut patience, mut is_changed) = (patience, false);
    for _ in 0..SERIES_MAX {
        let timeout = patience.and_then(|patience| Timespec::try_from(patience).ok());
        // An interrupted call is like an event: the caller looks at the present state.
        if poll(&mut sockets, timeout.as_ref()).is_ok_and(|count| count == 0) {
            break;
        }
        links.iter().for_each(LinkEvents::forget);
        wake.forget();
        is_changed |= tables.is_changed();
        patience = Some(GATHER);
    }
    is_changed
}
