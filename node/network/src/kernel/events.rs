//! Waits until other programs change the kernel's network configuration, or until another thread requests a
//! wake-up.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::{Errno, read, write};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with};

use super::host_addresses::{NEW_ADDRESS, is_floating_address};
use super::netlink::messages;
use super::watch::Watch;
use crate::time::now;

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

    /// Discards the pending events, and the error that reports an overflow of the kernel's buffer. Returns whether
    /// anything has happened, apart from the renewals of floating addresses.
    pub(crate) fn take(&self) -> bool {
        let (mut buffer, mut has_news) = ([0; 4096], false);
        loop {
            has_news |= match recv(&self.0, &mut buffer[..], RecvFlags::empty()) {
                Ok((length, _)) => !matches!(messages(&buffer[..length])[..],
                    [one] if one.kind == NEW_ADDRESS && is_floating_address(one.body)),
                Err(Errno::AGAIN) => return has_news,
                Err(_) => true,
            };
        }
    }

    pub(crate) fn socket(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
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

    pub(crate) fn socket(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }

    pub(crate) fn forget(&self) {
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
    let (mut end, mut is_changed, mut events) = (timeout.map(|it| now() + it), false, 0);
    while events < SERIES_MAX {
        let timespec =
            end.and_then(|end| Timespec::try_from(end.saturating_duration_since(now())).ok());
        if poll(&mut sockets, timespec.as_ref()).is_ok_and(|count| count == 0) {
            break;
        }
        let has_news = links.iter().filter(|it| it.take()).count() > 0;
        if !has_news && sockets[links.len()..].iter().all(|it| it.revents().is_empty()) {
            continue;
        }
        wake.forget();
        is_changed |= tables.is_changed();
        (end, events) = (Some(now() + DEBOUNCE), events + 1);
    }
    is_changed
}
