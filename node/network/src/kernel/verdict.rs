//! Finds the nftables rules that apply to every packet, and the verdict that they lead to. Pure.

use std::collections::BTreeMap;

use super::netlink::{attribute, values};

/// The number of jumps that the kernel allows in a row.
const DEPTH_MAX: u32 = 16;

/// The verdict of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    /// Drops or rejects the packet.
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

/// The verdicts of the rules without a condition, for each chain of a table.
pub(super) type Verdicts = BTreeMap<String, Vec<Verdict>>;

/// The verdict of the rule with these encoded expressions; `None` if the rule has a condition or no verdict.
pub(super) fn unconditional(expressions: &[u8]) -> Option<Verdict> {
    for expression in values(expressions) {
        let data = attribute(expression, 2).unwrap_or_default();
        // iptables-nft wraps its extensions in the expressions `match` and `target`.
        match (text(expression, 1)?, text(data, 1)) {
            ("counter" | "log", _) | ("match", Some("comment")) => {}
            ("reject", _) | ("target", Some("REJECT")) => return Some(Verdict::Drop),
            _ => return of_expression(expression),
        }
    }
    None
}

/// The verdict of one encoded expression; `None` if the expression does something else.
pub(super) fn of_expression(expression: &[u8]) -> Option<Verdict> {
    let data = attribute(expression, 2).filter(|_| text(expression, 1) == Some("immediate"))?;
    decode(attribute(attribute(data, 2)?, 2)?)
}

/// The numbers come from `include/uapi/linux/netfilter/nf_tables.h` and `netfilter.h`.
fn decode(verdict: &[u8]) -> Option<Verdict> {
    let chain = || text(verdict, 2).map(str::to_owned);
    match i32::from_be_bytes(attribute(verdict, 1)?.try_into().ok()?) {
        0 => Some(Verdict::Drop),
        1 => Some(Verdict::Accept),
        -3 => chain().map(Verdict::Jump),
        -4 => chain().map(Verdict::Goto),
        -5 => Some(Verdict::Return),
        _ => None,
    }
}

fn text(attributes: &[u8], wanted: u16) -> Option<&str> {
    std::str::from_utf8(attribute(attributes, wanted)?.strip_suffix(&[0])?).ok()
}

/// Whether `chain` drops a packet that matches no condition; `None` if the chain's policy decides.
pub(super) fn drops(verdicts: &Verdicts, chain: &str) -> Option<bool> {
    follow(verdicts, chain, DEPTH_MAX)
}

fn follow(verdicts: &Verdicts, chain: &str, depth: u32) -> Option<bool> {
    let depth = depth.checked_sub(1)?;
    for verdict in verdicts.get(chain)? {
        match verdict {
            Verdict::Accept => return Some(false),
            Verdict::Drop => return Some(true),
            Verdict::Return => return None,
            Verdict::Goto(next) => return follow(verdicts, next, depth),
            Verdict::Jump(next) => {
                if let Some(is_dropped) = follow(verdicts, next, depth) {
                    return Some(is_dropped);
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::expression::{Expression, Field, Reply};
    use super::super::family::Family;
    use super::super::netlink::Attributes;
    use super::*;

    #[test]
    fn only_rules_without_a_condition_have_a_verdict() {
        let of = |extensions: &[(&str, &str)], rest: &[Expression]| {
            let mut list = Attributes::default();
            for (kind, name) in extensions {
                list.nest(1, |expression| {
                    expression.text(1, kind).nest(2, |data| {
                        data.text(1, name);
                    });
                });
            }
            rest.iter().for_each(|part| part.add_to(Family::Ipv4, &mut list));
            unconditional(list.as_slice())
        };
        let read = Expression::Read { what: Field::Source, at: 0 };
        assert_eq!(of(&[], &[Expression::Accept]), Some(Verdict::Accept));
        assert_eq!(of(&[], &[Expression::Reject(Reply::Prohibited)]), Some(Verdict::Drop));
        assert_eq!(of(&[("counter", ""), ("target", "REJECT")], &[]), Some(Verdict::Drop));
        assert_eq!(of(&[("match", "comment")], &[Expression::Drop]), Some(Verdict::Drop));
        assert_eq!(of(&[("match", "conntrack")], &[Expression::Drop]), None);
        assert_eq!(of(&[("target", "LOG")], &[]), None);
        assert_eq!(of(&[], &[read, Expression::Drop]), None);
    }

    #[test]
    fn the_first_final_verdict_decides() {
        let (jump, goto) = (Verdict::Jump("other".to_owned()), Verdict::Goto("other".to_owned()));
        for (forward, other, expect) in [
            (vec![], vec![Verdict::Drop], None),
            (vec![Verdict::Accept, Verdict::Drop], vec![], Some(false)),
            (vec![jump.clone(), Verdict::Accept], vec![Verdict::Drop], Some(true)),
            (vec![jump, Verdict::Drop], vec![Verdict::Return, Verdict::Accept], Some(true)),
            (vec![goto, Verdict::Drop], vec![], None),
        ] {
            let all =
                Verdicts::from([("forward".to_owned(), forward), ("other".to_owned(), other)]);
            assert_eq!(drops(&all, "forward"), expect, "{all:?}");
        }
    }
}
