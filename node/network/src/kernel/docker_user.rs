//! Keeps two rules in Docker's chain `DOCKER-USER` that accept the packets from and to one interface.
//!
//! Docker sets the policy of `FORWARD` to `DROP`, and an `accept` in another table cannot overrule that. The rules
//! follow those of the administrator, who can therefore still filter. No other rule is changed.

use std::collections::BTreeSet;
use std::io;

use super::expression::{Expression, Field};
use super::family::Family;
use super::netlink::{Attributes, Netlink, Request, attribute, values};
use super::ruleset::{GET_CHAINS, GET_RULES, split, text, word};
use super::transaction::Transaction;
use super::verdict::{Verdict, unconditional};

const TABLE: &str = "filter";
const CHAIN: &str = "DOCKER-USER";

/// A rule of the chain.
#[derive(Debug)]
struct Rule {
    handle: u64,
    /// The field that holds the interface's name, if the rule does nothing but accept the interface's packets.
    accepts: Option<Field>,
    /// iptables gives each rule a counter, and this module does not. That tells the rules apart.
    has_counter: bool,
    /// Whether all packets leave the chain here. Before version 28, Docker ends the chain with such a rule.
    returns: bool,
}

/// Whether ufw is enabled, judged by the chains of a table. A disabled ufw leaves only other chains behind.
pub(crate) fn is_ufw_active(chains: &BTreeSet<String>) -> bool {
    chains.contains("ufw-user-forward") || chains.contains("ufw6-user-forward")
}

/// Adds or removes the rules for `interface` in the calling thread's namespace. Does nothing without Docker.
///
/// No rules are added while ufw is enabled, because they would bypass its decisions.
pub(crate) fn set_docker_rules(interface: &str, is_wanted: bool) -> io::Result<()> {
    let mut netlink = Netlink::firewall()?;
    let name = [interface.as_bytes(), &[0]].concat();
    for family in [Family::Ipv4, Family::Ipv6] {
        let chains = chains(&mut netlink, family)?;
        if chains.contains(CHAIN) {
            let rules = rules(&mut netlink, family, &name)?;
            let is_wanted = is_wanted && !is_ufw_active(&chains);
            changes(family, &rules, &name, is_wanted).commit(&mut netlink)?;
        }
    }
    Ok(())
}

/// The transaction that corrects the chain. It is empty if the chain is correct.
fn changes(family: Family, rules: &[Rule], name: &[u8], is_wanted: bool) -> Transaction<'static> {
    let end = rules.iter().position(|rule| rule.returns).unwrap_or(rules.len());
    let mut all = Transaction::new(family, TABLE);
    for (at, rule) in rules.iter().enumerate() {
        if rule.accepts.is_some() && !rule.has_counter && (!is_wanted || at > end) {
            all.delete_rule(CHAIN, rule.handle);
        }
    }
    for what in [Field::InputName, Field::OutputName] {
        if is_wanted && rules[..end].iter().all(|rule| rule.accepts != Some(what)) {
            let is_named = Expression::Is { at: 0, value: name.to_vec() };
            let rule = [Expression::Read { what, at: 0 }, is_named, Expression::Accept];
            all.insert_rule(CHAIN, &rule, rules.get(end).map(|last| last.handle));
        }
    }
    all
}

/// The names of the table's chains.
fn chains(netlink: &mut Netlink, family: Family) -> io::Result<BTreeSet<String>> {
    const NAME: u16 = 3;
    let header = [family.number(), 0, 0, 0];
    let messages = netlink.list(Request::new(GET_CHAINS, 0, &header, &Attributes::default()))?;
    let all = messages.iter().filter_map(|message| split(message));
    Ok(all.filter(|(key, _)| key.1 == TABLE).map(|(_, chain)| text(chain, NAME)).collect())
}

/// The rules of the chain, in order. `name` is the interface's name with its final zero.
fn rules(netlink: &mut Netlink, family: Family, name: &[u8]) -> io::Result<Vec<Rule>> {
    const HANDLE: u16 = 3;
    const EXPRESSIONS: u16 = 4;
    let mut wanted = Attributes::default();
    wanted.text(1, TABLE).text(2, CHAIN);
    let messages =
        netlink.list(Request::new(GET_RULES, 0, &[family.number(), 0, 0, 0], &wanted))?;
    let decode = |rule: &[u8]| {
        let expressions = attribute(rule, EXPRESSIONS)?;
        Some(Rule {
            handle: u64::from_be_bytes(attribute(rule, HANDLE)?.try_into().ok()?),
            accepts: accepted(expressions, name),
            has_counter: values(expressions).any(|it| text(it, 1) == "counter"),
            returns: unconditional(expressions) == Some(Verdict::Return),
        })
    };
    let all = messages.iter().filter_map(|message| split(message));
    Ok(all.filter_map(|(_, rule)| decode(rule)).collect())
}

/// The field that a rule compares with `name`, if the rule then accepts the packet and has no other condition. The
/// numbers come from `include/uapi/linux/netfilter/nf_tables.h`.
fn accepted(expressions: &[u8], name: &[u8]) -> Option<Field> {
    const DATA: u16 = 2;
    const EQUAL: u32 = 0;
    const ACCEPT: u32 = 1;
    let parts: Vec<&[u8]> = values(expressions).filter(|it| text(it, 1) != "counter").collect();
    let [read, compare, verdict] = <[&[u8]; 3]>::try_from(parts).ok()?;
    if text(read, 1) != "meta" || text(compare, 1) != "cmp" || text(verdict, 1) != "immediate" {
        return None;
    }
    let compare = attribute(compare, DATA)?;
    let verdict = attribute(attribute(attribute(verdict, DATA)?, 2)?, 2)?;
    let is_accepted = word(compare, 2) == Some(EQUAL)
        && attribute(attribute(compare, 3)?, 1) == Some(name)
        && word(verdict, 1) == Some(ACCEPT);
    match word(attribute(read, DATA)?, 2) {
        Some(6) if is_accepted => Some(Field::InputName),
        Some(7) if is_accepted => Some(Field::OutputName),
        _ => None,
    }
}
