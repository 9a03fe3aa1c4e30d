//! Another machine, at the other end of the host's network link.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use super::host::{Host, within};

/// The addresses of the host and of the other machine on their link.
pub(super) const HOST: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);
pub(super) const OTHER: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 2);
/// A second address of the other machine. The cluster does not know this address.
pub(super) const UNKNOWN: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 3);

pub(super) struct Machine(String);

impl Machine {
    pub(super) fn beside(host: &Host) -> Self {
        let (host, name) = (host.name(), format!("{}m", host.name()));
        let ip = |line: &str| {
            let done = Command::new("ip").args(line.split(' ')).status().unwrap();
            assert!(done.success(), "ip {line}");
        };
        ip(&format!("netns add {name}"));
        let machine = Self(name);
        let name = &machine.0;
        ip(&format!("-n {host} link add wire type veth peer name wire netns {name}"));
        for (of, address) in [(host, HOST), (name, OTHER), (name, UNKNOWN)] {
            ip(&format!("-n {of} address add {address}/24 dev wire"));
            ip(&format!("-n {of} link set wire up"));
        }
        machine
    }

    /// Runs `work` in the network of the machine.
    pub(super) fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        within(&File::open(Path::new("/run/netns").join(&self.0)).unwrap(), work)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        Command::new("ip").args(["netns", "del", &self.0]).status().ok();
    }
}
