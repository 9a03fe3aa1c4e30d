//! Reads the nftables tables of a network namespace, including the tables of other programs. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::netlink::{Attributes, Netlink, Request, attribute};
use super::verdict::{Verdicts, drops, unconditional};

/// Kinds of requests, the number of the forward hook, and the verdict `drop`. From
/// `include/uapi/linux/netfilter/nf_tables.h` and `netfilter.h`.
pub(super) const GET_CHAINS: u16 = 10 << 8 | 4;
pub(super) const GET_RULES: u16 = 10 << 8 | 7;
const FORWARD: u32 = 2;
const DROP: u32 = 0;
/// `struct nfgenmsg` for all address families.
const ALL: [u8; 4] = [0; 4];
/// The attribute that holds the table's name, in all kinds of messages.
const TABLE: u16 = 1;

/// The properties of a table that affect forwarded packets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) chains: BTreeSet<String>,
    /// The forward chain that drops the packets that no condition matches, by its policy or by a rule.
    pub(crate) dropping: Option<String>,
    /// Whether that chain drops them by a rule, so that its policy never applies.
    pub(crate) drops_by_rule: bool,
    /// Whether a reachable rule mentions the interface that the caller of [`tables`] looks for.
    pub(crate) names_interface: bool,
}

/// The tables in the calling thread's namespace, by address family and name. The function `names` gets the bytes
/// of each rule, and returns whether they mention the interface that the caller looks for.
pub(crate) fn tables(
    names: impl Fn(&[u8]) -> bool,
) -> io::Result<BTreeMap<(u8, String), Contents>> {
    let mut tables: BTreeMap<_, Contents> = BTreeMap::new();
    let mut netlink = Netlink::firewall()?;
    let mut list = |kind| netlink.list(Request::new(kind, 0, &ALL, &Attributes::default()));
    let (mut forward, mut verdicts) = (Vec::new(), BTreeMap::<_, Verdicts>::new());
    for message in list(GET_CHAINS)? {
        const NAME: u16 = 3;
        const HOOK: u16 = 4;
        let Some((key, chain)) = split(&message) else { continue };
        if attribute(chain, HOOK).and_then(|hook| word(hook, 1)) == Some(FORWARD) {
            forward.push((key.clone(), text(chain, NAME), has_drop_policy(chain)));
        }
        tables.entry(key).or_default().chains.insert(text(chain, NAME));
    }
    for message in list(GET_RULES)? {
        const CHAIN: u16 = 2;
        const EXPRESSIONS: u16 = 4;
        let Some((key, rule)) = split(&message) else { continue };
        let (chain, expressions) = (text(rule, CHAIN), attribute(rule, EXPRESSIONS));
        let of_table = verdicts.entry(key.clone()).or_default();
        // The kernel lists the rules of a chain in order. No packet gets past a rule that drops all packets.
        if expressions.is_some_and(&names) && drops(of_table, &chain) != Some(true) {
            tables.entry(key).or_default().names_interface = true;
        }
        of_table.entry(chain).or_default().extend(expressions.and_then(unconditional));
    }
    for (key, chain, by_policy) in forward {
        let by_rule = verdicts.get(&key).and_then(|it| drops(it, &chain));
        if by_rule.unwrap_or(by_policy) {
            let table = tables.entry(key).or_default();
            (table.dropping, table.drops_by_rule) = (Some(chain), by_rule.is_some());
        }
    }
    Ok(tables)
}

/// The tables of the calling thread's namespace that have one of `chains`, by address family and name.
pub(crate) fn tables_with(chains: &[&str]) -> io::Result<BTreeSet<(u8, String)>> {
    const NAME: u16 = 3;
    let all =
        Netlink::firewall()?.list(Request::new(GET_CHAINS, 0, &ALL, &Attributes::default()))?;
    let all = all.iter().filter_map(|message| split(message));
    Ok(all.filter(|(_, chain)| chains.contains(&&*text(chain, NAME))).map(|it| it.0).collect())
}

/// Whether the policy of the chain with these attributes is `drop`.
pub(super) fn has_drop_policy(chain: &[u8]) -> bool {
    const POLICY: u16 = 5;
    word(chain, POLICY) == Some(DROP)
}

/// The table that a message is about, and the message's attributes.
pub(super) fn split(message: &[u8]) -> Option<((u8, String), &[u8])> {
    let (header, attributes) = message.split_first_chunk::<{ ALL.len() }>()?;
    Some(((header[0], text(attributes, TABLE)), attributes))
}

pub(super) fn word(attributes: &[u8], wanted: u16) -> Option<u32> {
    Some(u32::from_be_bytes(attribute(attributes, wanted)?.try_into().ok()?))
}

pub(super) fn text(attributes: &[u8], wanted: u16) -> String {
    let bytes = attribute(attributes, wanted).unwrap_or_default();
    String::from_utf8_lossy(bytes.strip_suffix(&[0]).unwrap_or(bytes)).into_owned()
}
