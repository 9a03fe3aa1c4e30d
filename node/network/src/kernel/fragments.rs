//! Allows or forbids the fragmentation of a UDP socket's datagrams.

use std::io;
use std::net::UdpSocket;
use std::os::fd::AsRawFd as _;

/// Lets this host and routers fragment datagrams that exceed the MTU of a link.
pub(crate) fn allow_fragments(socket: &UdpSocket) -> io::Result<()> {
    discover(socket, libc::IP_PMTUDISC_DONT, libc::IPV6_PMTUDISC_DONT)
}

/// Sets "don't fragment", and ignores the path MTU that this host has cached.
pub(crate) fn forbid_fragments(socket: &UdpSocket) -> io::Result<()> {
    discover(socket, libc::IP_PMTUDISC_PROBE, libc::IPV6_PMTUDISC_PROBE)
}

fn discover(socket: &UdpSocket, ipv4: i32, ipv6: i32) -> io::Result<()> {
    let is_ipv4 = socket.local_addr()?.is_ipv4();
    let done = set(socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, ipv4);
    if is_ipv4 {
        return done;
    }
    // Ignore the first result: an IPv6-only socket refuses the IPv4 option.
    set(socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, ipv6)
}

#[expect(unsafe_code, reason = "rustix does not have these options")]
fn set(socket: &UdpSocket, level: i32, option: i32, value: i32) -> io::Result<()> {
    let length = libc::socklen_t::try_from(size_of_val(&value)).unwrap_or_default();
    // SAFETY: `value` outlives the call, and `length` is its size.
    let set = unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), length)
    };
    if set == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
