//! The settings that let the host forward IPv6 packets to and from containers.
//!
//! The host's global setting (`net.ipv6.conf.all.forwarding`) stays unchanged: turning it on would remove the
//! routes that the host has learned from router advertisements. This module uses the per-interface setting
//! `force_forwarding` of Linux 6.17 instead. `force_forwarding` can only be 0 or 1, so it cannot show which
//! program turned it on. This program therefore records its own changes in the interface's `tag` setting.

use std::collections::BTreeSet;
use std::{fs, io};

use super::host_forwarding::guard;
use crate::device::PREFIX;
use crate::kernel::{Firewall, Links, SETTINGS, ipv6_interfaces, ipv6_setting, set, set_ipv6};

const FORCE: &str = "force_forwarding";
/// The values that this program writes to `net.ipv4.conf.*.tag`. The kernel does not use that setting. `OWN` means
/// that this program has turned forwarding on for the interface. `FREE` is the default value.
const OWN: &str = "83";
const FREE: &str = "0";

fn is_on(interface: &str, setting: &str) -> bool {
    ipv6_setting(interface, setting).is_some_and(|value| value != "0")
}

/// Whether the host already forwards all IPv6 packets, or can be set up to forward only the packets of containers.
pub(super) fn is_possible() -> bool {
    is_on("all", "forwarding") || ipv6_setting("all", FORCE).is_some()
}

/// The pending changes to the host's settings, and the interfaces that the firewall rule from [`Self::guard`] has
/// to cover.
#[derive(Debug, Default)]
pub(super) struct Settings {
    own: BTreeSet<String>,
    links: BTreeSet<String>,
    to_force: Vec<String>,
    to_release: Vec<String>,
}

impl Settings {
    /// Compares the settings of all interfaces with the wanted ones. Changes nothing.
    pub(super) fn read(links: &Links, is_needed: bool) -> io::Result<Self> {
        let is_needed = is_needed && !is_on("all", "forwarding");
        let mut settings = Self::default();
        for name in ipv6_interfaces()? {
            if links.index(&name).is_none() {
                continue;
            }
            let tag = fs::read_to_string(format!("{SETTINGS}/conf/{name}/tag")).unwrap_or_default();
            let is_own = tag.trim() == OWN;
            if is_needed && (is_own || tag.trim() == FREE && !is_on(&name, FORCE)) {
                settings.own.extend((!name.starts_with(PREFIX)).then(|| name.clone()));
                settings.to_force.push(name.clone());
            } else if is_own {
                settings.to_release.push(name.clone());
            }
            settings.links.extend(name.starts_with(PREFIX).then_some(name));
        }
        Ok(settings)
    }

    /// The guard rule for the firewall. If this program has turned forwarding on for an interface, the rule drops
    /// the packets that are forwarded from that interface, unless the packets are for containers.
    pub(super) fn guard(&self) -> Firewall {
        guard(&self.own, &self.links)
    }

    /// Turns forwarding off where it is no longer needed. Call this method before the guard rule changes.
    pub(super) fn release(&self) -> io::Result<()> {
        self.to_release.iter().try_for_each(|name| {
            let tag = || set(&format!("conf/{name}/tag"), FREE);
            unless_gone(set_ipv6(name, FORCE, "0").and_then(|()| tag()))
        })
    }

    /// Turns forwarding on. Call it after the guard rule is installed.
    pub(super) fn force(&self) -> io::Result<()> {
        self.to_force.iter().try_for_each(|name| {
            let tagged = set(&format!("conf/{name}/tag"), OWN);
            unless_gone(tagged.and_then(|()| set_ipv6(name, FORCE, "1")))
        })
    }
}

/// Ignores the error for a missing interface, because an interface can disappear at any moment.
fn unless_gone(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
