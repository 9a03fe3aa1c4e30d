//! Looks up a name without a dot in the host's search domains. This module does no I/O.
//!
//! The domains are not written into the containers' `resolv.conf`. There they would apply to every unknown name,
//! and musl would ignore them because of `ndots:0`.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::answer::Record;
use super::message::{self, Question, TYPE_A, TYPE_AAAA, Transport, Wanted, code};

/// The number of search domains that older C libraries use.
const DOMAINS_MAX: usize = 6;

/// The search domains in the text of a `resolv.conf`. The last `search` or `domain` line counts.
pub(super) fn domains(list: &str) -> Vec<&str> {
    let is_search =
        |line: &&str| matches!(line.split_whitespace().next(), Some("search" | "domain"));
    let words = list.lines().rfind(is_search).unwrap_or_default().split_whitespace().skip(1);
    let words = words.take_while(|word| !word.starts_with(['#', ';']));
    words.filter(|word| *word != ".").take(DOMAINS_MAX).collect()
}

/// The addresses of a short name in the first of `domains` that has some. The list is empty if the name exists
/// without such addresses. `None` if no domain has the name, or if the question is not for a short name's
/// addresses. `ask` sends a query to the upstream servers.
pub(super) fn addresses(
    question: &Question,
    domains: &[&str],
    ask: impl Fn(&Question, &[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<Record>> {
    let kind = match question.wanted {
        Wanted::Addresses => TYPE_A,
        Wanted::Ipv6Addresses => TYPE_AAAA,
        Wanted::Pointer | Wanted::Services | Wanted::Other => return None,
    };
    let name = question.name.as_str();
    let is_label = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    if !is_label || name.is_empty() || name == "localhost" {
        return None;
    }
    let mut found = None;
    for domain in domains {
        let mut query = message::question(&format!("{name}.{domain}"), kind, None);
        // The client's id is random, which protects against forged answers.
        query[..2].copy_from_slice(&question.asked[..2]);
        let Some(long) = Question::read(&query, Transport::Udp) else { continue };
        let Some(answer) = ask(&long, &query).filter(|answer| code(answer) == 0) else { continue };
        let records = records(&answer, long.asked.len(), kind);
        if !records.is_empty() {
            return Some(records);
        }
        found = Some(records);
    }
    found
}

/// The addresses of the type `kind` in the answer section, which begins at the offset `start`.
pub(super) fn records(answer: &[u8], start: usize, kind: u16) -> Vec<Record> {
    let count = message::word(answer, 6).unwrap_or_default();
    let (mut rest, mut found) = (answer.get(start..).unwrap_or_default(), Vec::new());
    for _ in 0..count {
        let Some((its_kind, data, after)) = split_record(rest) else { break };
        rest = after;
        found.extend(match its_kind {
            _ if its_kind != kind => None,
            TYPE_A => <[u8; 4]>::try_from(data).ok().map(Ipv4Addr::from).map(Record::Address),
            _ => <[u8; 16]>::try_from(data).ok().map(Ipv6Addr::from).map(Record::Ipv6Address),
        });
    }
    found
}

/// The type and the data of the first record in `bytes`, and the bytes after that record.
fn split_record(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    // A name ends with an empty label, or with a compression pointer of two bytes.
    let mut at = 0;
    let fields = loop {
        match *bytes.get(at)? {
            0 => break at + 1,
            0xc0.. => break at + 2,
            length => at += 1 + usize::from(length),
        }
    };
    // The fields are the type, the class, the TTL and the length of the data.
    let (kind, length) = (message::word(bytes, fields)?, message::word(bytes, fields + 8)?);
    let (data, rest) = bytes.get(fields + 10..)?.split_at_checked(usize::from(length))?;
    Some((kind, data, rest))
}

#[cfg(test)]
mod tests {
    use super::super::answer::Answer;
    use super::*;

    fn nas() -> Record {
        Record::Address(Ipv4Addr::new(192, 0, 2, 9))
    }

    fn asked(name: &str, kind: u16) -> Question {
        Question::read(&message::question(name, kind, None), Transport::Udp).unwrap()
    }

    #[test]
    fn the_last_line_names_the_search_domains() {
        assert_eq!(domains("domain old\nsearch lan . corp # x\nnameserver ::1"), ["lan", "corp"]);
        assert!(domains("# search lan\n").is_empty());
    }

    #[test]
    fn only_short_names_are_looked_up_in_the_search_domains() {
        let upstream = |question: &Question, _query: &[u8]| {
            let answer = match question.wanted {
                _ if !question.name.ends_with(".lan") || question.name == "gone.lan" => {
                    Answer::Missing
                }
                Wanted::Addresses => Answer::Found(vec![Record::Name("alias".to_owned()), nas()]),
                _ => Answer::Found(Vec::new()),
            };
            Some(question.answer(&answer))
        };
        for (name, kind, expect) in [
            ("nas", TYPE_A, Some(vec![nas()])),
            ("nas", TYPE_AAAA, Some(Vec::new())),
            ("gone", TYPE_A, None),
            ("nas.example", TYPE_A, None),
            ("localhost", TYPE_A, None),
        ] {
            assert_eq!(addresses(&asked(name, kind), &["corp", "lan"], upstream), expect, "{name}");
        }
    }

    #[test]
    fn a_cut_answer_has_no_records() {
        let question = asked("nas.lan", TYPE_A);
        let answer = question.answer(&Answer::Found(vec![nas()]));
        for length in 0..answer.len() {
            assert!(records(&answer[..length], question.asked.len(), TYPE_A).is_empty());
        }
    }
}
