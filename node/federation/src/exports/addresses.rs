//! The virtual addresses of one namespace on this node. A name gets its address at its first lookup, so no site
//! needs a list of the others. A file keeps the addresses for the programs that outlive the daemon.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use swarm_model::fnv;
use swarm_network::sites::{ADDRESSES, FIRST};

/// The bytes of the file for each address: `SERVICE.SITE`, padded with zeros.
const SLOT: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// By the number of the address: the name, and the turn of its last use.
    names: BTreeMap<u32, (String, u64)>,
    turn: u64,
}

impl Addresses {
    /// Reads the file, if it exists. Blocking.
    pub(super) fn load(path: &Path) -> Self {
        let bytes = fs::read(path).unwrap_or_default();
        let names = (0..ADDRESSES).zip(bytes.as_chunks::<SLOT>().0).filter_map(|(number, slot)| {
            let name = str::from_utf8(slot).ok()?.trim_end_matches('\0');
            (!name.is_empty()).then(|| (number, (name.to_owned(), 0)))
        });
        Self { names: names.collect(), turn: 0 }
    }

    /// Records a new address. The write need not be durable, since no program outlives the machine. Blocking.
    pub(super) fn store(path: &Path, address: Ipv4Addr, name: &str) -> io::Result<()> {
        let mut slot = name.as_bytes().to_vec();
        slot.resize(SLOT, 0);
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        file.write_all_at(&slot, u64::from(address.to_bits() - FIRST.to_bits()) * SLOT as u64)
    }

    /// The address of a name, and whether it is new. If none is free, the least recently used one is taken.
    pub(super) fn assign(&mut self, name: &str) -> (Ipv4Addr, bool) {
        let start = fnv::hash32(name.bytes()) % ADDRESSES;
        let fits = |number: &u32| self.names.get(number).is_none_or(|it| it.0 == name);
        let oldest = || self.names.iter().min_by_key(|(_, it)| it.1).map_or(0, |it| *it.0);
        let number = (start..ADDRESSES).chain(0..start).find(fits).unwrap_or_else(oldest);
        self.turn += 1;
        let before = self.names.insert(number, (name.to_owned(), self.turn));
        (Ipv4Addr::from_bits(FIRST.to_bits() + number), before.is_none_or(|it| it.0 != name))
    }

    /// The name that has this address.
    pub(super) fn name(&mut self, address: Ipv4Addr) -> Option<&str> {
        let (name, used) = self.names.get_mut(&address.to_bits().checked_sub(FIRST.to_bits())?)?;
        self.turn += 1;
        *used = self.turn;
        Some(name)
    }
}
