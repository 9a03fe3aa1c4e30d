//! Lets the host forward packets to and from containers, but no other packets.
//!
//! The host's global setting (`net.ipv4.ip_forward`) stays unchanged. If forwarding is off on an interface, the
//! interface's setting gets the value [`OWN`], which the kernel treats like 1. A *guard rule* drops the packets
//! that are forwarded from such interfaces, unless the packets are for containers. If another program turns
//! forwarding on, it overwrites the value with 1, and the guard rule no longer applies to that interface.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

use crate::device::PREFIX;
use crate::kernel::{
    Chain, Expression, Field, Firewall, Hook, KeyField, Links, Map, SETTINGS, Table,
    interface_name, set,
};

/// The value of the `forwarding` setting that marks an interface as forwarding only for containers.
const OWN: &str = "83";
const OFF: &str = "0";

/// Turns the forwarding of containers' packets on and off.
#[derive(Debug)]
pub(super) struct HostForwarding {
    links: Links,
    table: Table,
    /// Whether containers need forwarding; `None` until the first call of `set`. Nothing is changed until then,
    /// because an earlier process may have turned forwarding on for containers that still run.
    is_needed: Option<bool>,
    /// Whether the last change was complete.
    is_done: bool,
}

impl HostForwarding {
    /// Creates an instance for the network namespace of the calling thread. `name` is the name of the nftables
    /// table.
    pub(super) fn here(name: String) -> io::Result<Self> {
        let (links, table) = (Links::here()?, Table::here(name)?);
        Ok(Self { links, table, is_needed: None, is_done: false })
    }

    /// Turns forwarding on or off.
    pub(super) fn set(&mut self, is_needed: bool) -> io::Result<()> {
        self.is_done &= self.is_needed.replace(is_needed) == Some(is_needed);
        if self.is_done { Ok(()) } else { self.update() }
    }

    /// The nftables table that holds the guard rule.
    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    /// Records that another program has changed the table.
    pub(super) fn forget_rules(&mut self) {
        self.table.forget();
        self.is_done = false;
    }

    /// Adapts to new interfaces and changed settings.
    pub(super) fn update(&mut self) -> io::Result<()> {
        let Some(is_needed) = self.is_needed else { return Ok(()) };
        let was_done = std::mem::take(&mut self.is_done);
        let (mut own, mut links, mut changes) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for entry in fs::read_dir(format!("{SETTINGS}/conf"))? {
            let Ok(name) = entry?.file_name().into_string() else { continue };
            // Skip `lo`, and names without an interface: `all`, `default`, and interfaces that have just
            // disappeared.
            if name == "lo" || self.links.index(&name).is_none() {
                continue;
            }
            let setting = format!("conf/{name}/forwarding");
            let value = fs::read_to_string(format!("{SETTINGS}/{setting}")).unwrap_or_default();
            match value.trim() {
                // A link to a containers' network. The network may belong to another node on this machine.
                _ if name.starts_with(PREFIX) => {
                    links.insert(name);
                    changes.push((setting, "1"));
                }
                OFF if is_needed => {
                    own.insert(name);
                    changes.push((setting, OWN));
                }
                OWN if is_needed => drop(own.insert(name)),
                OWN => changes.push((setting, OFF)),
                _ => {}
            }
        }
        // Forwarding must be on only while the guard rule exists: add the rule first, and remove it last.
        if is_needed {
            self.table.set(guard(&own, &links))?;
        }
        for (setting, value) in changes {
            match set(&setting, value) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        // Each removal is an event that causes the next update.
        if !is_needed && !was_done {
            self.table.remove()?;
        }
        self.is_done = true;
        Ok(())
    }
}

/// Drops packets that come from the interfaces `own` and do not leave through one of `links`.
pub(super) fn guard(own: &BTreeSet<String>, links: &BTreeSet<String>) -> Firewall {
    let all = |of: &BTreeSet<String>| {
        Map::set(&[KeyField::Name], of.iter().map(|name| interface_name(name)))
    };
    // A bridge also passes the packets between its own ports through the firewall. Such packets are bridged rather
    // than routed, so they must not be dropped.
    let bridged = own.iter().map(|name| interface_name(name).repeat(2));
    let maps = BTreeMap::from([
        ("own".to_owned(), all(own)),
        ("links".to_owned(), all(links)),
        ("bridged".to_owned(), Map::set(&[KeyField::Name, KeyField::Name], bridged)),
    ]);
    let not_in = |set: &str, at| Expression::NotIn { set: set.to_owned(), at };
    let rule = vec![
        Expression::Read { what: Field::InputName, at: 0 },
        Expression::Read { what: Field::OutputName, at: 4 },
        Expression::In { set: "own".to_owned(), at: 0 },
        not_in("links", 4),
        not_in("bridged", 0),
        Expression::Drop,
    ];
    let chain = Chain { name: "guard".to_owned(), hook: Some(Hook::Forward), rules: vec![rule] };
    Firewall { maps, chains: vec![chain] }
}
