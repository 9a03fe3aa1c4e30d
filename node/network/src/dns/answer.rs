//! Answers to DNS queries, and their encoding. This module does no I/O.
//!
//! The resolvers of glibc, musl, busybox, Go and Java depend on two rules. First, if a name exists but has no
//! records of the requested type, the answer is empty and never NXDOMAIN. Second, a truncated answer has the TC
//! flag, and the same query over TCP gets the complete answer.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::message::{
    CLASS_INTERNET, Question, TYPE_A, TYPE_AAAA, TYPE_OPTIONS, TYPE_POINTER, TYPE_SERVICE, encoded,
};

/// TTLs in seconds of positive and of negative answers. Both TTLs are short, because a task may start at any
/// moment.
const TTL: u32 = 5;
const NEGATIVE_TTL: u32 = 1;
const TYPE_ALIAS: u16 = 5;
const TYPE_AUTHORITY: u16 = 6;
/// The size of the largest UDP message that this server accepts.
const SIZE: u16 = 1232;
/// Two encoded names for use in records: a compression pointer to the name in the question, and the root name.
const ASKED: [u8; 2] = [0xc0, 0x0c];
const ROOT: [u8; 1] = [0];

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// The records of a name; empty if the name has no records of the requested type.
    Found(Vec<Record>),
    /// There is no such name.
    Missing,
    /// The upstream servers do not answer.
    Failed,
}

/// A record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Record {
    Address(Ipv4Addr),
    Ipv6Address(Ipv6Addr),
    /// A PTR record: the name that belongs to an address.
    Name(String),
    /// An SRV record: a port, and the name of its host.
    Service(u16, String),
    /// A CNAME record. The records after it belong to this name.
    Alias(String),
}

impl Record {
    /// Its type and data.
    fn encode(&self) -> (u16, Vec<u8>) {
        match self {
            Self::Address(address) => (TYPE_A, address.octets().to_vec()),
            Self::Ipv6Address(address) => (TYPE_AAAA, address.octets().to_vec()),
            Self::Alias(name) => (TYPE_ALIAS, encoded(name)),
            Self::Name(name) => (TYPE_POINTER, encoded(name)),
            Self::Service(port, host) => {
                // All SRV records have the same priority and weight.
                const PRIORITY_AND_WEIGHT: [u8; 4] = [0, 0, 0, 1];
                let port = port.to_be_bytes();
                (TYPE_SERVICE, [&PRIORITY_AND_WEIGHT, &port[..], &encoded(host)].concat())
            }
        }
    }
}

impl Question {
    /// Encodes the response to this question.
    pub(super) fn answer(&self, answer: &Answer) -> Vec<u8> {
        /// Offsets of the record counts in the header. Each count has two bytes. `ANSWERS` points to the high byte
        /// of its count, and the other two point to the low byte.
        const ANSWERS: usize = 6;
        const AUTHORITIES: usize = 9;
        const ADDITIONAL: usize = 11;
        const TRUNCATED: u8 = 2;
        let mut message = self.asked.clone();
        // Mark the message as an authoritative response, and keep the query's "recursion desired" flag.
        message[2] = message[2] & 1 | 0x84;
        message[3] = match answer {
            Answer::Found(_) => 0x80,
            Answer::Failed => 0x82,
            Answer::Missing => 0x83,
        };
        message[ANSWERS..=ADDITIONAL].fill(0);
        let options = if self.has_options { options() } else { Vec::new() };
        match answer {
            Answer::Found(records) if !records.is_empty() => {
                let (mut count, mut owner) = (0_u16, ASKED.to_vec());
                for record in records {
                    let before = message.len();
                    let (kind, data) = record.encode();
                    write(&mut message, &owner, kind, TTL, &data);
                    if kind == TYPE_ALIAS {
                        owner = data;
                    }
                    if message.len() + options.len() > self.longest {
                        message.truncate(before);
                        message[2] |= TRUNCATED;
                        break;
                    }
                    count += 1;
                }
                message[ANSWERS..AUTHORITIES - 1].copy_from_slice(&count.to_be_bytes());
            }
            Answer::Found(_) | Answer::Missing => {
                write_authority(&mut message);
                message[AUTHORITIES] = 1;
            }
            Answer::Failed => {}
        }
        message[ADDITIONAL] = u8::from(self.has_options);
        message.extend(options);
        message
    }
}

/// Adds a record.
fn write(message: &mut Vec<u8>, name: &[u8], kind: u16, ttl: u32, data: &[u8]) {
    let length = u16::try_from(data.len()).unwrap_or_default();
    message.extend(name);
    message.extend([kind, CLASS_INTERNET].into_iter().flat_map(u16::to_be_bytes));
    message.extend(ttl.to_be_bytes());
    message.extend(length.to_be_bytes());
    message.extend(data);
}

/// Adds the SOA record that sets the TTL of a negative answer.
fn write_authority(message: &mut Vec<u8>) {
    let numbers = [1, 3600, 600, 86_400, NEGATIVE_TTL].into_iter().flat_map(u32::to_be_bytes);
    let names = [encoded("swarm.internal"), encoded("admin.swarm.internal")].concat();
    let data: Vec<u8> = names.into_iter().chain(numbers).collect();
    write(message, &ROOT, TYPE_AUTHORITY, NEGATIVE_TTL, &data);
}

/// The OPT record for EDNS clients. It states the maximum query size that this server accepts.
fn options() -> Vec<u8> {
    [&ROOT[..], &TYPE_OPTIONS.to_be_bytes(), &SIZE.to_be_bytes(), &[0; 6]].concat()
}

#[cfg(test)]
mod tests {
    use super::super::message::{Transport, question};
    use super::*;

    /// Builds an answer with `count` addresses. Returns its length, its response code, whether it was truncated,
    /// and its record counts.
    fn answered(size: Option<u16>, transport: Transport, count: u8) -> (usize, u8, bool, [u8; 3]) {
        let question = Question::read(&question("web", TYPE_A, size), transport).unwrap();
        let records = (0..count).map(|last| Record::Address([10, 0, 0, last].into())).collect();
        outline(&question.answer(&Answer::Found(records)))
    }

    fn outline(answer: &[u8]) -> (usize, u8, bool, [u8; 3]) {
        (answer.len(), answer[3] & 15, answer[2] & 2 != 0, [answer[7], answer[9], answer[11]])
    }

    #[test]
    fn an_answer_has_as_many_addresses_as_the_client_accepts() {
        assert_eq!(answered(None, Transport::Udp, 2), (53, 0, false, [2, 0, 0]));
        assert_eq!(answered(None, Transport::Udp, 100), (501, 0, true, [30, 0, 0]));
        assert_eq!(answered(Some(4096), Transport::Udp, 100), (1232, 0, true, [75, 0, 1]));
        assert_eq!(answered(None, Transport::Tcp, 100), (1621, 0, false, [100, 0, 0]));
    }

    #[test]
    fn a_name_without_the_wanted_records_exists_nevertheless() {
        const IPV6: u16 = 28;
        let of = |answer| {
            let question = Question::read(&question("web", IPV6, None), Transport::Udp).unwrap();
            question.answer(&answer)
        };
        let empty = of(Answer::Found(Vec::new()));
        assert_eq!((outline(&empty).1, outline(&empty).3), (0, [0, 1, 0]));
        assert!(empty.ends_with(&NEGATIVE_TTL.to_be_bytes()));
        let missing = of(Answer::Missing);
        assert_eq!((outline(&missing).1, outline(&missing).3), (3, [0, 1, 0]));
        let failed = of(Answer::Failed);
        assert_eq!((outline(&failed).1, outline(&failed).3), (2, [0, 0, 0]));
    }

    #[test]
    fn names_in_records_are_written_as_labels() {
        let asked = question("1.0.0.10.in-addr.arpa", TYPE_POINTER, None);
        let read = Question::read(&asked, Transport::Udp).unwrap();
        let answer = |record| read.answer(&Answer::Found(vec![record]));
        assert!(answer(Record::Name("web.1".to_owned())).ends_with(b"\0\x07\x03web\x011\0"));
        let service = answer(Record::Service(80, "web".to_owned()));
        assert!(service.ends_with(b"\0\x0b\0\0\0\x01\0\x50\x03web\0"));
    }
}
