//! One nftables table. The table is either replaced as a whole or changed element by element. Each update is one
//! transaction.
//!
//! This module never touches the tables of other programs.

use std::collections::BTreeMap;
use std::io;

use swarm_model::ordering::IntoMap as _;

use super::expression::Expression;
use super::family::Family;
use super::jumps::Jumps;
use super::key::{KeyField, key_length};
use super::netlink::Netlink;
use super::transaction::{DELETE_ELEMENT, NEW_ELEMENT, Transaction};

/// The netfilter hook of a base chain, together with its type and priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hook {
    /// Prerouting, before fragments are reassembled.
    BeforeReassembly,
    /// Prerouting, before connection tracking.
    Raw,
    /// Prerouting: destination NAT.
    PreroutingNat,
    /// Prerouting: filters after destination NAT.
    PreroutingFilter,
    /// Output: destination NAT for local programs.
    OutputNat,
    /// Postrouting: source NAT.
    PostroutingNat,
    /// Filters forwarded packets.
    Forward,
    /// Filters packets to this host.
    Input,
    /// Filters the packets of local programs.
    Output,
    /// Prerouting: marks packets before the routing decision.
    PreroutingMark,
    /// Output: marks local packets, which are then routed again.
    OutputMark,
    /// The frames that arrive on the interface that has the chain's name. Needs [`Family::Device`].
    Interface,
}

/// A chain of rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) name: String,
    /// `None` for a chain that is reached only by a jump.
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
    /// The fields of its keys. Empty if the keys have no type: `nft` then cannot load what it prints.
    pub(crate) fields: &'static [KeyField],
    /// Length of its values: `None` for a set, `Some(0)` if the values are chains.
    pub(crate) value: Option<u32>,
    pub(crate) elements: BTreeMap<Vec<u8>, Value>,
}

impl Map {
    /// A set whose keys have a type. All sets of the host need one, because administrators save and load the
    /// host's rules with `nft`.
    pub(crate) fn set(
        fields: &'static [KeyField],
        keys: impl IntoIterator<Item = Vec<u8>>,
    ) -> Self {
        let elements = keys.into_iter().map(|key| (key, Value::None)).into_map();
        Self { key: key_length(fields), fields, value: None, elements }
    }

    /// The size with which the map is created. A map without a declared size has to grow, and takes much longer to
    /// fill.
    pub(super) fn capacity(&self) -> usize {
        (4 * self.elements.len()).max(1024)
    }
}

/// The whole content of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Firewall {
    pub(crate) maps: BTreeMap<String, Map>,
    pub(crate) chains: Vec<Chain>,
}

/// A handle to an nftables table. The table belongs to the network namespace in which the handle was created.
#[derive(Debug)]
pub(crate) struct Table {
    netlink: Netlink,
    family: Family,
    name: String,
    /// `None` until this process has written the table, because an earlier process may have left different
    /// content.
    content: Option<Firewall>,
    /// The capacity of each map. If a map needs more elements, the table has to be replaced.
    capacities: Vec<usize>,
    jumps: Jumps,
}

impl Table {
    /// A table for IPv4.
    pub(crate) fn here(name: String) -> io::Result<Self> {
        Self::of(Family::Ipv4, name)
    }

    pub(crate) fn of(family: Family, name: String) -> io::Result<Self> {
        let netlink = Netlink::firewall()?;
        let (capacities, jumps) = (Vec::new(), Jumps::default());
        Ok(Self { netlink, family, name, content: None, capacities, jumps })
    }

    /// Sets the content of the table. After an error the content is unknown, so the next call replaces the whole
    /// table.
    pub(crate) fn set(&mut self, new: Firewall) -> io::Result<()> {
        let mut all = Transaction::new(self.family, &self.name);
        let fits = new
            .maps
            .values()
            .zip(&self.capacities)
            .all(|(map, capacity)| map.elements.len() <= *capacity);
        match self.content.take().filter(|now| fits && now.is_like(&new)) {
            Some(now) => {
                now.exchange(&now, &new, &mut all);
                let unused = now.chains.iter().filter(|chain| !new.has(chain));
                unused.for_each(|chain| all.delete_chain(&chain.name));
            }
            None => {
                all.delete();
                all.create();
                new.write(&mut all);
                self.capacities = new.maps.values().map(Map::capacity).collect();
            }
        }
        all.commit(&mut self.netlink)?;
        self.jumps = Jumps::of(&new.targets());
        self.content = Some(new);
        Ok(())
    }

    /// Replaces the elements in `before` with the elements in `after`. Each argument is a subset of the table's
    /// content, and must list all of the table's maps. Chains that are no longer used may
    /// [remain for a while](Jumps::follow). Fails if a map is full.
    pub(crate) fn patch(&mut self, before: &Firewall, after: &Firewall) -> io::Result<()> {
        let mut content = self.content.take().ok_or(io::ErrorKind::NotFound)?;
        let mut all = Transaction::new(self.family, &self.name);
        content.exchange(before, after, &mut all);
        let mut unused = self.jumps.follow(&before.targets(), &after.targets());
        unused.retain(|name| after.chains.iter().all(|chain| chain.name != *name));
        unused.iter().for_each(|name| all.delete_chain(name));
        all.commit(&mut self.netlink)?;
        content.follow(before, after);
        content.chains.retain(|chain| !unused.contains(&chain.name));
        self.content = Some(content);
        Ok(())
    }

    /// Whether the table's content in the kernel is known: this process has written it, the last update succeeded,
    /// and no change by another program was reported.
    pub(crate) fn is_known(&self) -> bool {
        self.content.is_some()
    }

    /// Its name.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The netlink port id of the socket that changes the table.
    pub(super) fn socket(&self) -> io::Result<u32> {
        self.netlink.number()
    }

    /// Makes the next [`Table::set`] replace the whole table, because another program has changed the table.
    pub(crate) fn forget(&mut self) {
        self.content = None;
    }

    /// Removes the table, if it exists.
    pub(crate) fn remove(&mut self) -> io::Result<()> {
        self.content = None;
        let mut all = Transaction::new(self.family, &self.name);
        all.delete();
        all.commit(&mut self.netlink)
    }
}

impl Firewall {
    /// Adds the whole content to a transaction that has created the table.
    fn write(&self, all: &mut Transaction<'_>) {
        for (number, (name, map)) in (1..).zip(&self.maps) {
            all.map(name, map, number);
        }
        // The order matters: rules refer to maps, and map elements jump to chains.
        self.chains.iter().for_each(|chain| all.chain(chain));
        self.chains.iter().for_each(|chain| all.rules(chain));
        for (name, map) in &self.maps {
            all.elements(NEW_ELEMENT, name, map.elements.iter());
        }
    }

    /// Whether the two tables differ only in their map elements and in the chains that those elements jump to.
    /// Such chains need no comparison, because their names determine their rules.
    fn is_like(&self, other: &Self) -> bool {
        let shape = |(name, map): (&String, &Map)| (name.clone(), map.key, map.value);
        let has_hook = |chain: &&Chain| chain.hook.is_some();
        self.maps.iter().map(shape).eq(other.maps.iter().map(shape))
            && self.chains.iter().filter(has_hook).eq(other.chains.iter().filter(has_hook))
    }

    /// The name of a chain for each element that jumps to it.
    fn targets(&self) -> Vec<&str> {
        let maps = self.maps.values().filter(|map| map.value == Some(0));
        let names = maps.flat_map(|map| map.elements.values()).filter_map(|value| match value {
            Value::Chain(name) => Some(name.as_str()),
            Value::None | Value::Data(_) => None,
        });
        names.collect()
    }

    fn has(&self, chain: &Chain) -> bool {
        self.chains.iter().any(|own| own.name == chain.name)
    }

    /// The elements of a map that are missing from `other`, or that have a different value in `other`.
    fn beyond<'a>(
        &'a self,
        other: &'a Self,
        map: &str,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Value)> + use<'a> {
        let elements = |of: &'a Self| of.maps.get(map).into_iter().flat_map(|map| &map.elements);
        // Both maps are sorted, so one pass compares them.
        let mut theirs = elements(other).peekable();
        elements(self).filter(move |own| {
            while theirs.next_if(|(key, _)| *key < own.0).is_some() {}
            theirs.peek() != Some(own)
        })
    }

    /// Adds messages to the transaction `all` that replace `before` with `after`. Chains are added but never
    /// deleted.
    fn exchange(&self, before: &Self, after: &Self, all: &mut Transaction<'_>) {
        for chain in after.chains.iter().filter(|chain| !self.has(chain)) {
            all.chain(chain);
            all.rules(chain);
        }
        for name in self.maps.keys() {
            all.elements(DELETE_ELEMENT, name, before.beyond(after, name));
            all.elements(NEW_ELEMENT, name, after.beyond(before, name));
        }
    }

    /// Replaces a part of this content, as [`Table::patch`] does in the kernel.
    pub(crate) fn follow(&mut self, before: &Self, after: &Self) {
        let new: Vec<_> = after.chains.iter().filter(|chain| !self.has(chain)).cloned().collect();
        self.chains.extend(new);
        for (name, map) in &mut self.maps {
            before.beyond(after, name).for_each(|(key, _)| drop(map.elements.remove(key)));
            let new = after.beyond(before, name);
            map.elements.extend(new.map(|(key, value)| (key.clone(), value.clone())));
        }
    }
}
