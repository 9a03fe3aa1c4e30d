//! One table of nftables. It is replaced as a whole, or changed element by element, each time in one transaction.
//!
//! Tables of other programs are never touched.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::expression::Expression;
use super::netlink::{Attributes, Netlink, Request};

/// Kinds of messages of nftables.
const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const NEW_RULE: u16 = 6;
const NEW_SET: u16 = 9;
const NEW_ELEMENT: u16 = 12;
const DELETE_ELEMENT: u16 = 14;
/// The subsystem in a message's kind, and the messages around a transaction.
const NFTABLES: u16 = 10;
const BEGIN: u16 = 16;
const END: u16 = 17;
const CREATE: u16 = 0x400;
const APPEND: u16 = 0x800;
/// An attribute has at most 64 KiB.
const ELEMENTS_BYTES: usize = 60_000;

/// The place of a chain in the path of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hook {
    /// Sees packets that arrive before the kernel looks for their connection.
    Untracked,
    /// Changes destinations of packets that arrive.
    Arriving,
    /// Decides about packets that have arrived, with their new destinations.
    Received,
    /// Changes destinations of packets of this host's own programs.
    Own,
    /// Changes sources of packets that leave.
    Leaving,
    /// Decides about packets that pass through.
    Passing,
    /// Decides about packets to this host itself.
    Entering,
    /// Marks packets before their route is chosen.
    Marking,
    /// The same for packets of this host itself.
    OwnMarking,
}

/// A chain of rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) name: String,
    /// `None` for a chain that a map leads to.
    pub(crate) hook: Option<Hook>,
    pub(crate) rules: Vec<Vec<Expression>>,
}

/// The value of an element.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    /// The element is only a member of a set.
    None,
    /// Bytes.
    Data(Vec<u8>),
    /// The name of a chain.
    Chain(String),
}

/// A set or a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Map {
    /// Length of its keys in bytes.
    pub(crate) key: u32,
    /// Length of its values: `None` for a set, `Some(0)` for chains.
    pub(crate) value: Option<u32>,
    pub(crate) elements: BTreeMap<Vec<u8>, Value>,
}

/// The whole content of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Firewall {
    pub(crate) maps: BTreeMap<String, Map>,
    pub(crate) chains: Vec<Chain>,
}

/// A table of the network namespace in which this value was created.
#[derive(Debug)]
pub(crate) struct Table {
    netlink: Netlink,
    name: String,
    /// `None` until the table was written once: an earlier process may have left another one.
    content: Option<Firewall>,
}

impl Table {
    pub(crate) fn here(name: String) -> io::Result<Self> {
        Ok(Self { netlink: Netlink::firewall()?, name, content: None })
    }

    /// Gives the table this content. After an error it has the former one, or somebody else has changed it: the
    /// next call replaces the whole table.
    pub(crate) fn set(&mut self, new: Firewall) -> io::Result<()> {
        match self.content.take() {
            Some(now) if now == new => {}
            Some(now) => now.change(&new, &mut self.netlink, &self.name)?,
            None => new.replace(&mut self.netlink, &self.name)?,
        }
        self.content = Some(new);
        Ok(())
    }

    /// Whether the last change has succeeded.
    pub(crate) fn is_known(&self) -> bool {
        self.content.is_some()
    }

    /// Its name.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The number of the socket that changes it.
    pub(super) fn socket(&self) -> io::Result<u32> {
        self.netlink.number()
    }

    /// Makes the next [`Table::set`] replace the whole table, because somebody else has changed it.
    pub(crate) fn forget(&mut self) {
        self.content = None;
    }

    /// Removes the table, if it exists.
    pub(crate) fn remove(&mut self) -> io::Result<()> {
        self.content = None;
        let mut all = Transaction::new(&self.name);
        // Deleting a table that does not exist would fail.
        all.add(NEW_TABLE, |_| {});
        all.add(DELETE_TABLE, |_| {});
        all.commit(&mut self.netlink)
    }
}

/// The messages of one transaction about one table.
struct Transaction<'a> {
    table: &'a str,
    requests: Vec<Request>,
}

impl Firewall {
    /// Replaces the table `name` of the namespace in which `netlink` was opened.
    fn replace(&self, netlink: &mut Netlink, name: &str) -> io::Result<()> {
        let mut all = Transaction::new(name);
        // Deleting a table that does not exist would fail.
        all.add(NEW_TABLE, |_| {});
        all.add(DELETE_TABLE, |_| {});
        all.add(NEW_TABLE, |_| {});
        for (number, (name, map)) in (1..).zip(&self.maps) {
            all.map(name, map, number);
        }
        // Maps lead to chains without a hook, and rules refer to maps.
        self.chains.iter().for_each(|chain| all.chain(chain));
        self.chains.iter().for_each(|chain| all.rules(chain));
        for (name, map) in &self.maps {
            all.elements(NEW_ELEMENT, name, &map.elements);
        }
        all.commit(netlink)
    }

    /// Changes the table from `self` to `new`. Only elements are exchanged if nothing else differs.
    fn change(&self, new: &Self, netlink: &mut Netlink, name: &str) -> io::Result<()> {
        let shape = |of: &Self| {
            of.maps
                .iter()
                .map(|(name, map)| (name.clone(), map.key, map.value))
                .collect::<BTreeSet<_>>()
        };
        if self.chains != new.chains || shape(self) != shape(new) {
            return new.replace(netlink, name);
        }
        let mut all = Transaction::new(name);
        for (name, map) in &self.maps {
            let Some(after) = new.maps.get(name) else { continue };
            let differs = |from: &Map, to: &Map| {
                let changed = from
                    .elements
                    .iter()
                    .filter(|(key, value)| to.elements.get(*key) != Some(*value));
                changed.map(|(key, value)| (key.clone(), value.clone())).collect::<BTreeMap<_, _>>()
            };
            all.elements(DELETE_ELEMENT, name, &differs(map, after));
            all.elements(NEW_ELEMENT, name, &differs(after, map));
        }
        all.commit(netlink)
    }
}

impl<'a> Transaction<'a> {
    fn new(table: &'a str) -> Self {
        Self { table, requests: vec![mark(BEGIN)] }
    }

    fn add(&mut self, kind: u16, fill: impl FnOnce(&mut Attributes)) {
        const TABLE: u16 = 1;
        let mut attributes = Attributes::default();
        attributes.text(TABLE, self.table);
        fill(&mut attributes);
        let flags = match kind {
            DELETE_TABLE | DELETE_ELEMENT => 0,
            NEW_RULE => CREATE | APPEND,
            _ => CREATE,
        };
        self.requests.push(Request::new(NFTABLES << 8 | kind, flags, &family(0), &attributes));
    }

    fn map(&mut self, name: &str, map: &Map, number: u32) {
        const MAP: u32 = 8;
        const CHAINS: u32 = 0xffff_ff00;
        self.add(NEW_SET, |it| {
            it.text(2, name).word(3, if map.value.is_some() { MAP } else { 0 });
            it.word(4, 0).word(5, map.key);
            match map.value {
                None => {}
                Some(0) => {
                    it.word(6, CHAINS).word(7, 0);
                }
                Some(length) => {
                    it.word(6, 0).word(7, length);
                }
            }
            it.word(10, number);
        });
    }

    fn chain(&mut self, chain: &Chain) {
        self.add(NEW_CHAIN, |it| {
            it.text(3, &chain.name);
            // The numbers come from `include/uapi/linux/netfilter.h`. The priorities are just before those of
            // other programs that translate addresses.
            let (kind, number, priority) = match chain.hook {
                None => return,
                Some(Hook::Untracked) => ("filter", 0, -300),
                Some(Hook::Arriving) => ("nat", 0, -101),
                Some(Hook::Received) => ("filter", 0, 0),
                Some(Hook::Own) => ("nat", 3, -101),
                Some(Hook::Leaving) => ("nat", 4, 99),
                Some(Hook::Passing) => ("filter", 2, 0),
                Some(Hook::Entering) => ("filter", 1, 0),
                Some(Hook::Marking) => ("filter", 0, -150),
                Some(Hook::OwnMarking) => ("route", 3, -150_i32),
            };
            it.nest(4, |hook| {
                hook.word(1, number).bytes(2, &priority.to_be_bytes());
            });
            it.text(7, kind);
        });
    }

    fn rules(&mut self, chain: &Chain) {
        for rule in &chain.rules {
            self.add(NEW_RULE, |it| {
                it.text(2, &chain.name);
                it.nest(4, |list| rule.iter().for_each(|part| part.add_to(list)));
            });
        }
    }

    fn elements(&mut self, kind: u16, set: &str, all: &BTreeMap<Vec<u8>, Value>) {
        let mut rest = all.iter().peekable();
        while rest.peek().is_some() {
            let mut list = Attributes::default();
            while list.as_slice().len() < ELEMENTS_BYTES
                && let Some((key, value)) = rest.next()
            {
                list.nest(1, |element| encode(element, key, value, kind == NEW_ELEMENT));
            }
            self.add(kind, |it| {
                it.text(2, set).nest(3, |inner| {
                    inner.raw(list.as_slice());
                });
            });
        }
    }

    fn commit(mut self, netlink: &mut Netlink) -> io::Result<()> {
        let last = self.requests.len() - 1;
        if last == 0 {
            return Ok(());
        }
        self.requests.push(mark(END));
        netlink.perform(&mut self.requests, last)
    }
}

fn encode(element: &mut Attributes, key: &[u8], value: &Value, has_value: bool) {
    const GO: u32 = (-4_i32).cast_unsigned();
    element.nest(1, |inner| {
        inner.bytes(1, key);
    });
    match value {
        _ if !has_value => {}
        Value::None => {}
        Value::Data(bytes) => {
            element.nest(2, |inner| {
                inner.bytes(1, bytes);
            });
        }
        Value::Chain(name) => {
            element.nest(2, |inner| {
                inner.nest(2, |verdict| {
                    verdict.word(1, GO).text(2, name);
                });
            });
        }
    }
}

/// `struct nfgenmsg` for IPv4.
fn family(subsystem: u16) -> Vec<u8> {
    const IPV4: u8 = 2;
    [&[IPV4, 0][..], &subsystem.to_be_bytes()].concat()
}

/// The begin or the end of a transaction.
fn mark(kind: u16) -> Request {
    const ANY: u8 = 0;
    let header = [&[ANY, 0][..], &NFTABLES.to_be_bytes()].concat();
    Request::new(kind, 0, &header, &Attributes::default())
}
