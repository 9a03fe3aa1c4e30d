//! The kernel's network settings (sysctl) in the calling thread's namespace.

use std::fs;
use std::io;

/// The directory of the settings for IPv4.
pub(crate) const IPV4: &str = "/proc/sys/net/ipv4";

/// Sets a value below `net.ipv4`, for example `conf/all/rp_filter`.
pub(crate) fn set(name: &str, value: &str) -> io::Result<()> {
    let path = format!("{IPV4}/{name}");
    if fs::read_to_string(&path).is_ok_and(|now| now.trim() == value) {
        return Ok(());
    }
    fs::write(path, value)
}

/// Turns IPv6 off on an interface in the calling thread's namespace, or on `all`.
pub(crate) fn disable_ipv6(interface: &str) -> io::Result<()> {
    match fs::write(format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6"), "1") {
        // The kernel has no IPv6.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}
