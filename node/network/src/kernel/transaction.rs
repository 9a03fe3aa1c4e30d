//! An nftables transaction: a batch of messages that changes one table atomically.

use std::io;

use super::expression::Expression;
use super::family::Family;
use super::firewall::{Chain, Hook, Map, Value};
use super::key::{KeyField, key_type};
use super::netlink::{Attributes, Netlink, Request};

/// Kinds of messages of nftables.
const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const DELETE_CHAIN: u16 = 5;
const NEW_RULE: u16 = 6;
const DELETE_RULE: u16 = 8;
const NEW_SET: u16 = 9;
pub(super) const NEW_ELEMENT: u16 = 12;
pub(super) const DELETE_ELEMENT: u16 = 14;
/// The netfilter subsystem number of nftables, which is the high byte of a message's kind. `BEGIN` and `END` are
/// the kinds of the messages that begin and end a transaction.
const NFTABLES: u16 = 10;
const BEGIN: u16 = 16;
const END: u16 = 17;
const CREATE: u16 = 0x400;
const APPEND: u16 = 0x800;
/// The size at which a list of elements is split, because an attribute holds at most 64 KiB.
const ELEMENTS_BYTES: usize = 60_000;

/// The messages of one transaction about one table.
pub(super) struct Transaction<'a> {
    family: Family,
    table: &'a str,
    requests: Vec<Request>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(family: Family, table: &'a str) -> Self {
        Self { family, table, requests: vec![mark(BEGIN)] }
    }

    /// Creates the table, if it does not exist.
    pub(super) fn create(&mut self) {
        self.add(NEW_TABLE, |_| {});
    }

    /// Deletes the table, if it exists.
    pub(super) fn delete(&mut self) {
        self.create();
        self.add(DELETE_TABLE, |_| {});
    }

    /// Deletes a chain with its rules.
    pub(super) fn delete_chain(&mut self, name: &str) {
        self.add(DELETE_CHAIN, |it| {
            it.text(3, name);
        });
    }

    /// Adds a rule at the end of a chain. A comment of more than 254 bytes is left out.
    pub(super) fn append_rule(&mut self, chain: &str, rule: &[Expression], comment: Option<&str>) {
        const USER_DATA: u16 = 7;
        const COMMENT: u8 = 0;
        let family = self.family;
        self.add(NEW_RULE, |it| {
            it.text(2, chain);
            it.nest(4, |list| rule.iter().for_each(|part| part.add_to(family, list)));
            if let Some(comment) = comment
                && let Ok(length) = u8::try_from(comment.len() + 1)
            {
                it.bytes(USER_DATA, &[&[COMMENT, length], comment.as_bytes(), &[0]].concat());
            }
        });
    }

    /// Deletes one rule.
    pub(super) fn delete_rule(&mut self, chain: &str, handle: u64) {
        self.add(DELETE_RULE, |it| {
            it.text(2, chain).bytes(3, &handle.to_be_bytes());
        });
    }

    fn add(&mut self, kind: u16, fill: impl FnOnce(&mut Attributes)) {
        const TABLE: u16 = 1;
        let flags = match kind {
            DELETE_TABLE | DELETE_CHAIN | DELETE_RULE | DELETE_ELEMENT => 0,
            NEW_RULE => CREATE | APPEND,
            _ => CREATE,
        };
        let mut attributes = Attributes::default();
        attributes.text(TABLE, self.table);
        fill(&mut attributes);
        // `struct nfgenmsg`.
        let header = [self.family.number(), 0, 0, 0];
        self.requests.push(Request::new(NFTABLES << 8 | kind, flags, &header, &attributes));
    }

    pub(super) fn map(&mut self, name: &str, map: &Map, number: u32) {
        const MAP: u32 = 8;
        const CHAINS: u32 = 0xffff_ff00;
        self.add(NEW_SET, |it| {
            it.text(2, name).word(3, if map.value.is_some() { MAP } else { 0 });
            it.word(4, key_type(map.fields)).word(5, map.key);
            if map.fields == [KeyField::Name] {
                // The user data tells `nft` that the keys are in the host's byte order. Without it, `nft` prints
                // empty names. The bytes are the kind of the entry, its length and its value.
                it.bytes(13, &[[0_u8, 4].as_slice(), &1_u32.to_ne_bytes()].concat());
            }
            match map.value {
                None => {}
                Some(0) => {
                    it.word(6, CHAINS).word(7, 0);
                }
                Some(length) => {
                    it.word(6, 0).word(7, length);
                }
            }
            it.nest(9, |description| {
                description.word(1, u32::try_from(map.capacity()).unwrap_or(u32::MAX));
            });
            it.word(10, number);
        });
    }

    pub(super) fn chain(&mut self, chain: &Chain) {
        self.add(NEW_CHAIN, |it| {
            it.text(3, &chain.name);
            // The numbers come from `include/uapi/linux/netfilter.h`. The priorities of the NAT chains make them
            // run just before the NAT chains of other programs.
            let (kind, number, priority) = match chain.hook {
                None => return,
                Some(Hook::BeforeReassembly) => ("filter", 0, -450),
                Some(Hook::Raw) => ("filter", 0, -300),
                Some(Hook::PreroutingNat) => ("nat", 0, -101),
                Some(Hook::PreroutingFilter) => ("filter", 0, 0),
                Some(Hook::OutputNat) => ("nat", 3, -101),
                Some(Hook::PostroutingNat) => ("nat", 4, 99),
                Some(Hook::Forward) => ("filter", 2, 0),
                Some(Hook::Input) => ("filter", 1, 0),
                Some(Hook::Output) => ("filter", 3, 0),
                Some(Hook::PreroutingMark) => ("filter", 0, -150),
                Some(Hook::OutputMark) => ("route", 3, -150_i32),
                Some(Hook::Interface) => ("filter", 0, 0),
            };
            it.nest(4, |hook| {
                hook.word(1, number).bytes(2, &priority.to_be_bytes());
                if chain.hook == Some(Hook::Interface) {
                    hook.text(3, &chain.name);
                }
            });
            it.text(7, kind);
        });
    }

    pub(super) fn rules(&mut self, chain: &Chain) {
        for rule in &chain.rules {
            self.append_rule(&chain.name, rule, None);
        }
    }

    pub(super) fn elements<'e>(
        &mut self,
        kind: u16,
        set: &str,
        all: impl Iterator<Item = (&'e Vec<u8>, &'e Value)>,
    ) {
        let mut rest = all.peekable();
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

    pub(super) fn commit(mut self, netlink: &mut Netlink) -> io::Result<()> {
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

/// The message that begins or ends a transaction.
fn mark(kind: u16) -> Request {
    const ANY: u8 = 0;
    let header = [&[ANY, 0][..], &NFTABLES.to_be_bytes()].concat();
    Request::new(kind, 0, &header, &Attributes::default())
}
