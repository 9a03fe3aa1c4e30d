//! Keeps rules at the end of the chain `FORWARD` that accept the packets from and to one interface beside Docker.
//!
//! Docker sets the chain's policy to `DROP`, and an `accept` in another table cannot overrule that. The rules come
//! last, so they overrule only the policy. Before version 28, Docker relies on the policy to close the ports that
//! are not published. The interface's packets to Docker's bridges are therefore still dropped.

use std::collections::BTreeSet;
use std::io;

use super::expression::{Expression, Field};
use super::family::Family;
use super::netlink::{Attributes, Netlink, Request, attribute, values};
use super::ruleset::{GET_CHAINS, GET_RULES, has_drop_policy, split, text, word};
use super::transaction::Transaction;
use super::verdict::{Verdict, of_expression};

const TABLE: &str = "filter";
const CHAIN: &str = "FORWARD";
/// The start of each rule's comment. A comment survives `iptables-save` and `iptables-restore`.
const MARK: &str = "beside Docker: ";

/// A rule of the chain.
#[derive(Debug)]
struct Rule {
    handle: u64,
    /// The rest of the comment, if a node has added the rule.
    purpose: Option<String>,
    /// The bridge whose incoming packets the rule passes to Docker's list of published ports.
    bridge: Option<String>,
}

/// Whether ufw is enabled, judged by the chains of a table. A disabled ufw leaves only other chains behind.
pub(crate) fn is_ufw_active(chains: &BTreeSet<String>) -> bool {
    chains.contains("ufw-user-forward") || chains.contains("ufw6-user-forward")
}

/// Adds or removes the rules for `interface` in the calling thread's namespace.
///
/// No rules are added without Docker's policy, or while ufw is enabled, whose decisions end in the same policy.
pub(crate) fn set_docker_rules(interface: &str, is_wanted: bool) -> io::Result<()> {
    let mut netlink = Netlink::firewall()?;
    for family in [Family::Ipv4, Family::Ipv6] {
        let (chains, drops) = chains(&mut netlink, family)?;
        if chains.contains(CHAIN) {
            let rules = rules(&mut netlink, family)?;
            let is_docker = drops && chains.contains("DOCKER-USER") && !is_ufw_active(&chains);
            let wanted =
                if is_wanted && is_docker { wanted(interface, &rules) } else { Vec::new() };
            changes(family, interface, &rules, &wanted).commit(&mut netlink)?;
        }
    }
    Ok(())
}

/// The rules for `interface` with their purposes, in order.
fn wanted(interface: &str, rules: &[Rule]) -> Vec<(String, Vec<Expression>)> {
    let named = |what, name: &str| {
        let value = [name.as_bytes(), &[0]].concat();
        vec![Expression::Read { what, at: 0 }, Expression::Is { at: 0, value }]
    };
    let (from, to) = (named(Field::InputName, interface), named(Field::OutputName, interface));
    let bridges: BTreeSet<&str> = rules.iter().filter_map(|it| it.bridge.as_deref()).collect();
    let closed = bridges.into_iter().map(|bridge| {
        let rule = [from.clone(), named(Field::OutputName, bridge), vec![Expression::Drop]];
        (format!("{interface} to {bridge}"), rule.concat())
    });
    let open = [("outgoing", &from), ("incoming", &to)].map(|(side, rule)| {
        (format!("{interface} {side}"), [rule.clone(), vec![Expression::Accept]].concat())
    });
    closed.chain(open).collect()
}

/// The transaction that corrects the chain. It is empty if the chain is correct.
fn changes(
    family: Family,
    interface: &str,
    rules: &[Rule],
    wanted: &[(String, Vec<Expression>)],
) -> Transaction<'static> {
    let is_own = |rule: &&Rule| {
        rule.purpose.as_ref().is_some_and(|it| it.split(' ').next() == Some(interface))
    };
    let own = || rules.iter().filter(is_own);
    // The rules of other nodes may follow, or two nodes on one host would take turns for ever.
    let is_last = rules.iter().skip_while(|it| !is_own(it)).all(|it| it.purpose.is_some());
    let mut all = Transaction::new(family, TABLE);
    if !is_last || own().flat_map(|it| &it.purpose).ne(wanted.iter().map(|(purpose, _)| purpose)) {
        own().for_each(|rule| all.delete_rule(CHAIN, rule.handle));
        for (purpose, rule) in wanted {
            all.append_rule(CHAIN, rule, Some(&format!("{MARK}{purpose}")));
        }
    }
    all
}

/// The names of the table's chains, and whether the policy of `FORWARD` drops.
fn chains(netlink: &mut Netlink, family: Family) -> io::Result<(BTreeSet<String>, bool)> {
    const NAME: u16 = 3;
    let header = [family.number(), 0, 0, 0];
    let messages = netlink.list(Request::new(GET_CHAINS, 0, &header, &Attributes::default()))?;
    let all = messages.iter().filter_map(|message| split(message));
    let all: Vec<&[u8]> = all.filter(|(key, _)| key.1 == TABLE).map(|(_, it)| it).collect();
    let drops = all.iter().any(|it| text(it, NAME) == CHAIN && has_drop_policy(it));
    Ok((all.iter().map(|it| text(it, NAME)).collect(), drops))
}

/// The rules of the chain, in order.
fn rules(netlink: &mut Netlink, family: Family) -> io::Result<Vec<Rule>> {
    const HANDLE: u16 = 3;
    const EXPRESSIONS: u16 = 4;
    let mut wanted = Attributes::default();
    wanted.text(1, TABLE).text(2, CHAIN);
    let messages =
        netlink.list(Request::new(GET_RULES, 0, &[family.number(), 0, 0, 0], &wanted))?;
    let decode = |rule: &[u8]| {
        Some(Rule {
            handle: u64::from_be_bytes(attribute(rule, HANDLE)?.try_into().ok()?),
            purpose: purpose(rule),
            bridge: attribute(rule, EXPRESSIONS).and_then(bridge),
        })
    };
    let all = messages.iter().filter_map(|message| split(message));
    Ok(all.filter_map(|(_, rule)| decode(rule)).collect())
}

/// The text after [`MARK`]. nftables and iptables keep a comment in different attributes, and both end it with a
/// zero.
fn purpose(rule: &[u8]) -> Option<String> {
    let at = rule.windows(MARK.len()).position(|it| it == MARK.as_bytes())?;
    let text = rule[at + MARK.len()..].split(|byte| *byte == 0).next()?;
    String::from_utf8(text.to_vec()).ok()
}

/// The interface in the rule `-o BRIDGE -j DOCKER`. The numbers come from
/// `include/uapi/linux/netfilter/nf_tables.h`.
fn bridge(expressions: &[u8]) -> Option<String> {
    const DATA: u16 = 2;
    const OUTPUT_NAME: u32 = 7;
    let parts: Vec<&[u8]> = values(expressions).filter(|it| text(it, 1) != "counter").collect();
    let [read, compare, verdict] = <[&[u8]; 3]>::try_from(parts).ok()?;
    let is_output = text(read, 1) == "meta" && word(attribute(read, DATA)?, 2) == Some(OUTPUT_NAME);
    let is_docker = of_expression(verdict) == Some(Verdict::Jump("DOCKER".to_owned()));
    let name = text(attribute(attribute(compare, DATA)?, 3)?, 1);
    // nft pads a name with zeros.
    (is_output && is_docker).then(|| name.trim_end_matches('\0').to_owned())
}
