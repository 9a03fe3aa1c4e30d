//! The published ports of this host: other programs cannot take them, and those that programs already have are not
//! published.

use std::collections::BTreeMap;
use std::{fs, io};

use swarm_model::port::Protocol;

use crate::control::TakenPort;
use crate::kernel::{Reservation, holder};
use crate::topology::PublishedPort;

/// Whether the program that has a port still runs.
fn runs(taken: &TakenPort) -> bool {
    let name = taken.process.and_then(|id| fs::read_to_string(format!("/proc/{id}/comm")).ok());
    name.is_some_and(|name| Some(name.trim_end()) == taken.program.as_deref())
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct HostPorts {
    reserved: BTreeMap<(Protocol, u16), Reservation>,
    taken: Vec<TakenPort>,
}

impl HostPorts {
    /// Reserves these ports, as far as they are free, and releases others.
    pub(super) fn set(&mut self, ports: &[PublishedPort]) {
        let wanted = ports.iter().filter(|port| port.is_reserved);
        let wanted: Vec<_> = wanted.map(|port| (port.protocol, port.published)).collect();
        self.reserved.retain(|port, _| wanted.contains(port));
        let before = std::mem::take(&mut self.taken);
        let own = fs::read_to_string("/proc/self/comm").unwrap_or_default().trim_end().to_owned();
        for (protocol, port) in wanted {
            if self.reserved.contains_key(&(protocol, port)) {
                continue;
            }
            match Reservation::new(protocol, port) {
                Ok(reservation) => drop(self.reserved.insert((protocol, port), reservation)),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    // To find the program costs more than the rest.
                    let known = before.iter().find(|it| (it.protocol, it.port) == (protocol, port));
                    if let Some(known) = known.filter(|it| runs(it)) {
                        self.taken.push(known.clone());
                        continue;
                    }
                    let holder = holder(protocol, port);
                    // Another node on this machine publishes it, too: its data plane has the same name.
                    if holder.as_ref().is_none_or(|(name, _)| *name != own) {
                        let (program, process) = holder.unzip();
                        self.taken.push(TakenPort { protocol, port, program, process });
                    }
                }
                // The kernel has no such protocol, for example.
                Err(_other) => {}
            }
        }
    }

    /// The ports that programs of this host have.
    pub(super) fn taken(&self) -> &[TakenPort] {
        &self.taken
    }

    /// Whether a port is not published, because a program has it.
    pub(super) fn is_taken(&self, port: &PublishedPort) -> bool {
        self.taken.iter().any(|it| (it.protocol, it.port) == (port.protocol, port.published))
    }
}
