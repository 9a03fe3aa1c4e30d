//! DNS messages: reads one question, and recognizes its answer. Pure.

/// Length of a message's header.
pub(super) const HEADER: usize = 12;
/// Size limits of answers over UDP: the limit without EDNS, and the largest size that never needs fragmentation.
const SHORT: usize = 512;
const LONG: usize = 1232;
/// The longest message over TCP.
pub(super) const STREAM: usize = 65_535;

/// Numbers of record types and classes.
pub(super) const TYPE_A: u16 = 1;
pub(super) const TYPE_POINTER: u16 = 12;
pub(super) const TYPE_AAAA: u16 = 28;
pub(super) const TYPE_SERVICE: u16 = 33;
pub(super) const TYPE_OPTIONS: u16 = 41;
const TYPE_ANY: u16 = 255;
pub(super) const CLASS_INTERNET: u16 = 1;

/// Flags in the third byte of the header: the response bit (QR), and the opcode.
const RESPONSE: u8 = 0x80;
const OPERATION: u8 = 0x78;

/// The transport of a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The type of records that a question asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    /// IPv4 addresses.
    Addresses,
    /// IPv6 addresses.
    Ipv6Addresses,
    /// The name of an address.
    Pointer,
    /// Ports with the names of their hosts.
    Services,
    /// Anything else.
    Other,
}

/// A question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Question {
    /// The name in lower case, without the last dot.
    pub(super) name: String,
    pub(super) wanted: Wanted,
    /// The header and the question section, exactly as the client sent them.
    pub(super) asked: Vec<u8>,
    /// The longest answer that the client accepts.
    pub(super) longest: usize,
    /// Whether the query has an OPT record (EDNS). If so, the answer needs an OPT record too.
    pub(super) has_options: bool,
}

/// The 16-bit number at the offset `at`.
pub(super) fn word(message: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes([*message.get(at)?, *message.get(at + 1)?]))
}

impl Question {
    /// Parses a message. `None` unless the message is a plain query with exactly one question.
    pub(super) fn read(message: &[u8], transport: Transport) -> Option<Self> {
        let word = |at| word(message, at);
        let is_plain = message.get(2)? & (RESPONSE | OPERATION) == 0;
        if !is_plain || word(4)? != 1 || word(6)? != 0 || word(8)? != 0 {
            return None;
        }
        let (name, end) = name(message, HEADER)?;
        let (kind, class) = (word(end)?, word(end + 2)?);
        if class != CLASS_INTERNET {
            return None;
        }
        // An OPT record begins with an empty name. The record's class field holds the maximum answer size that the
        // client accepts.
        let options = end + 4;
        let has_options = word(10)? > 0
            && message.get(options) == Some(&0)
            && word(options + 1) == Some(TYPE_OPTIONS);
        let accepted = word(options + 3).filter(|_| has_options).unwrap_or_default();
        let longest = match transport {
            Transport::Tcp => STREAM,
            Transport::Udp => usize::from(accepted).clamp(SHORT, LONG),
        };
        let wanted = match kind {
            TYPE_A | TYPE_ANY => Wanted::Addresses,
            TYPE_AAAA => Wanted::Ipv6Addresses,
            TYPE_POINTER => Wanted::Pointer,
            TYPE_SERVICE => Wanted::Services,
            _ => Wanted::Other,
        };
        Some(Self { name, wanted, asked: message[..options].to_vec(), longest, has_options })
    }

    /// Whether a message from another server is an answer to this question. Error responses may omit the question.
    pub(super) fn is_answered_by(&self, answer: &[u8]) -> bool {
        let is_response = answer.get(2).is_some_and(|bits| bits & RESPONSE != 0);
        if !is_response || answer.get(..2) != self.asked.get(..2) {
            return false;
        }
        let (name, kind) = self.asked[HEADER..].split_at(self.asked.len() - HEADER - 4);
        let repeated = answer.get(HEADER..self.asked.len()).and_then(|all| all.split_last_chunk());
        match word(answer, 4) {
            Some(1) => repeated.is_some_and(|(theirs, theirs_kind): (&[u8], &[u8; 4])| {
                theirs.eq_ignore_ascii_case(name) && theirs_kind == kind
            }),
            Some(0) => answer.len() >= HEADER && code(answer) != 0,
            _ => false,
        }
    }
}

/// The code of a response: 0 for success, 3 for a name that does not exist.
pub(super) fn code(response: &[u8]) -> u8 {
    response.get(3).map_or(0, |bits| bits & 15)
}

/// Encodes a name as labels, each prefixed with its length.
pub(super) fn encoded(name: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(name.len() + 2);
    for label in name.split('.').filter(|label| !label.is_empty()) {
        let label = &label.as_bytes()[..label.len().min(63)];
        bytes.push(u8::try_from(label.len()).unwrap_or_default());
        bytes.extend(label);
    }
    bytes.push(0);
    bytes
}

/// Reads the name at the offset `at`. Returns the name and the offset after it. Compressed names are not
/// supported, because questions do not use them.
fn name(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    const LONGEST: usize = 255;
    let mut name = String::new();
    loop {
        let length = usize::from(*message.get(at)?);
        at += 1;
        if length == 0 {
            name.make_ascii_lowercase();
            return Some((name, at));
        }
        let label = message.get(at..at + length).filter(|_| length < 64)?;
        at += length;
        if !name.is_empty() {
            name.push('.');
        }
        // Names of the cluster are ASCII, so a lossy conversion does no harm. Queries for other names are
        // forwarded unchanged.
        name.push_str(&String::from_utf8_lossy(label));
        if at - HEADER > LONGEST {
            return None;
        }
    }
}

/// The answer to a request that is not a plain question; `None` if the request must not be answered.
pub(super) fn refused(message: &[u8]) -> Option<Vec<u8>> {
    const NOT_IMPLEMENTED: u8 = 4;
    let mut answer = message.get(..HEADER)?.to_vec();
    // Never answer a response. Otherwise, two servers could answer each other forever.
    if answer[2] & RESPONSE != 0 {
        return None;
    }
    answer[2] |= RESPONSE;
    answer[3] = NOT_IMPLEMENTED;
    answer[4..].fill(0);
    Some(answer)
}

/// Encodes a question as a resolver would send it. `size` is the maximum answer size that the resolver accepts
/// over UDP.
pub(super) fn question(name: &str, kind: u16, size: Option<u16>) -> Vec<u8> {
    let mut message = vec![0xab, 0xcd, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(size.is_some())];
    message.extend(encoded(name));
    message.extend([kind, CLASS_INTERNET].into_iter().flat_map(u16::to_be_bytes));
    if let Some(size) = size {
        message.push(0);
        message.extend([TYPE_OPTIONS, size, 0, 0, 0].into_iter().flat_map(u16::to_be_bytes));
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_read_in_lower_case_with_the_size_that_the_client_accepts() {
        let read = |size, transport| {
            let question = Question::read(&question("Web.Shop", TYPE_A, size), transport).unwrap();
            assert_eq!((&*question.name, question.wanted), ("web.shop", Wanted::Addresses));
            (question.longest, question.has_options)
        };
        assert_eq!(read(None, Transport::Udp), (512, false));
        assert_eq!(read(Some(100), Transport::Udp), (512, true));
        assert_eq!(read(Some(4096), Transport::Udp), (1232, true));
        assert_eq!(read(None, Transport::Tcp), (65_535, false));
    }

    #[test]
    fn requests_are_refused_and_responses_ignored() {
        let mut message = question("web", TYPE_A, None);
        // Opcode 5 is a dynamic update.
        message[2] = 5 << 3;
        assert_eq!(Question::read(&message, Transport::Udp), None);
        assert_eq!(refused(&message).map(|answer| (answer.len(), code(&answer))), Some((12, 4)));
        message[2] = RESPONSE;
        assert_eq!((Question::read(&message, Transport::Udp), refused(&message)), (None, None));
        assert_eq!(refused(&message[..11]), None);
    }

    #[test]
    fn only_answers_to_the_question_are_accepted() {
        let asked = question("Example.org", TYPE_A, Some(1232));
        let read = Question::read(&asked, Transport::Udp).unwrap();
        let with = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut answer = asked.clone();
            answer[2] |= RESPONSE;
            change(&mut answer);
            read.is_answered_by(&answer)
        };
        assert!(with(&|_| ()));
        assert!(with(&|answer| answer[13..].make_ascii_lowercase()));
        assert!(!with(&|answer| answer[0] += 1), "another id");
        assert!(!with(&|answer| answer[2] = 0), "a question");
        assert!(!with(&|answer| answer[14] += 1), "another name");
        let kind = read.asked.len() - 3;
        assert!(!with(&|answer| answer[kind] += 1), "another type");
        assert!(!with(&|answer| answer.truncate(20)));
        let short = |code| {
            with(&|answer| {
                answer.truncate(HEADER);
                answer[3..6].copy_from_slice(&[code, 0, 0]);
            })
        };
        assert!(short(1) && !short(0));
    }
}
