//! Waits until other programs change the kernel's network configuration, or until another thread requests a
//! wake-up.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::{Errno, read, write};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with};

use super::watch::Watch;

/// `RTNLGRP_LINK`, `RTNLGRP_IPV4_IFADDR`, `RTNLGRP_IPV4_ROUTE`, `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_NETCONF`
/// as a bit mask. These netlink groups report changes of interfaces, and of their addresses, routes and settings.
const GROUPS: u32 = 1 | 1 << 4 | 1 << 6 | 1 << 23 | 1 << 24;
/// Changes within this time are reported together.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// Maximum number of events that are reported together.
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

    /// Discards the pending events, and the error that reports an overflow of the kernel's buffer.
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

    /// Makes the current call of [`wait`] return, or the next call if no thread is waiting.
    pub(crate) fn notify(&self) {
        write(&self.0, &1_u64.to_ne_bytes()).ok();
    }

    fn forget(&self) {
        read(&self.0, &mut [0; 8]).ok();
    }
}

/// Waits up to `timeout` for an event, and then waits until no more events arrive. Returns whether another program
/// may have changed one of the watched nftables tables.
pub(crate) fn wait(
    links: &[LinkEvents],
    tables: &Watch,
    wake: &Wake,
    timeout: Option<Duration>,
) -> bool {
    let sockets = links.iter().map(|links| &links.0).chain([tables.socket(), &wake.0]);
    let mut sockets: Vec<_> = sockets.map(|it| PollFd::new(it, PollFlags::IN)).collect();
    let (mut timeout, mut is_changed) = (timeout, false);
    for _ in 0..SERIES_MAX {
        let timespec = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        // Treat an interrupted call as an event. That is harmless, because the caller checks the current state
        // anyway.
        if poll(&mut sockets, timespec.as_ref()).is_ok_and(|count| count == 0) {
            break;
        }
        links.iter().for_each(LinkEvents::forget);
        wake.forget();
        is_changed |= tables.is_changed();
        timeout = Some(DEBOUNCE);
    }
    is_changed
}
