//! Keeps the table with the rules for LANs in step with the containers' interfaces.
//!
//! A failure here only costs the features of a LAN, so it never keeps a container from starting.

use std::io;

use rustix::io::Errno;

use super::rules;
use crate::device::task_device;
use crate::kernel::{Family, Firewall, Links, Table};
use crate::topology::Topology;

/// How often the table is written for one update. A write fails if a container exits at that moment, and is then
/// repeated without that container.
const ATTEMPTS: u32 = 8;

/// The table of the LANs in the containers' network.
#[derive(Debug)]
pub(super) struct Lans {
    links: Links,
    table: Table,
    /// The rules in the kernel; `None` before the first write and after a failed one.
    rules: Option<Firewall>,
    /// Why the last write has failed.
    error: Option<io::Error>,
}

impl Lans {
    /// Opens the sockets in the namespace of the calling thread. Changes nothing.
    pub(super) fn here() -> io::Result<Self> {
        let table = Table::of(Family::Device, "swarm".to_owned())?;
        Ok(Self { links: Links::here()?, table, rules: None, error: None })
    }

    /// Adapts the rules to `topology` and to the interfaces that exist.
    pub(super) fn update(&mut self, topology: &Topology) {
        let mut refused = None;
        for _attempt in 0..ATTEMPTS {
            let mut wanted = rules::lan(topology, |task| self.links.index(&task_device(task)));
            if wanted.chains.is_empty() {
                wanted = Firewall::default();
            }
            if self.rules.as_ref() == Some(&wanted) || refused.as_ref() == Some(&wanted) {
                return;
            }
            self.error = self.write(wanted.clone()).err();
            if self.error.is_none() {
                self.rules = Some(wanted);
                return;
            }
            (self.rules, refused) = (None, Some(wanted));
        }
    }

    fn write(&mut self, rules: Firewall) -> io::Result<()> {
        // The kernel may remove a chain together with its interface, so the table is always replaced.
        self.table.forget();
        let is_empty = rules.chains.is_empty();
        let written = if is_empty { Ok(()) } else { self.table.set(rules) };
        if is_empty || written.is_err() {
            // Old rules could serve a container that has left its LAN. The removal fails in a kernel that cannot
            // have such a table.
            self.table.remove().ok();
        }
        written
    }

    /// Whether the last update has failed for a reason that may pass.
    pub(super) fn needs_retry(&self) -> bool {
        self.error.as_ref().is_some_and(|error| !is_unsupported(error))
    }

    /// Why the LANs do not work; `None` if they do.
    pub(super) fn problem(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        let options = ", which need NF_TABLES_NETDEV, NFT_DUP_NETDEV and NFT_FWD_NETDEV";
        let options = if is_unsupported(error) { options } else { "" };
        Some(format!(
            "bridge networks have no multicast, broadcast or routes through containers{options}: {error}"
        ))
    }
}

/// Whether the kernel lacks the table's family or one of its expressions.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::OPNOTSUPP | Errno::AFNOSUPPORT | Errno::NOENT)
    )
}
