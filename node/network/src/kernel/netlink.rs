//! Netlink: encodes requests to the kernel, and decodes the kernel's responses.

use std::io;
use std::os::fd::OwnedFd;

use rustix::net::netlink::{self, SocketAddrNetlink};
use rustix::net::sockopt::set_socket_send_buffer_size_force;
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, bind, getsockname,
    recv, send, socket_with,
};

/// The size of `struct nlmsghdr`, then its flags and message types, from `include/uapi/linux/netlink.h`.
const HEADER: usize = 16;
const REQUEST: u16 = 1;
const ACKNOWLEDGE: u16 = 4;
const DUMP: u16 = 0x300;
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// The flag of an attribute that contains other attributes.
const NESTED: u16 = 0x8000;
/// The kernel sends lists in parts of this size.
const LIST_BYTES: usize = 32 << 10;
/// Size of the send buffer in bytes: enough for the transaction that loads the rules of a thousand services.
const SEND_BUFFER: usize = 64 << 20;

/// Attributes: numbered values, which may contain other attributes.
#[derive(Debug, Default)]
pub(super) struct Attributes(Vec<u8>);

impl Attributes {
    pub(super) fn bytes(&mut self, kind: u16, value: &[u8]) -> &mut Self {
        let length = u16::try_from(value.len() + 4).unwrap_or(u16::MAX);
        self.0.extend(length.to_ne_bytes());
        self.0.extend(kind.to_ne_bytes());
        self.0.extend(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    /// A NUL-terminated string.
    pub(super) fn text(&mut self, kind: u16, value: &str) -> &mut Self {
        self.bytes(kind, &[value.as_bytes(), &[0]].concat())
    }

    /// A number in the machine's byte order, as in routes and interfaces.
    pub(super) fn number(&mut self, kind: u16, value: u32) -> &mut Self {
        self.bytes(kind, &value.to_ne_bytes())
    }

    /// A number in network byte order, as in nftables.
    pub(super) fn word(&mut self, kind: u16, value: u32) -> &mut Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(super) fn nest(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) -> &mut Self {
        // Write the content directly into the buffer, and fill in its length afterwards.
        let start = self.0.len();
        fill(self.bytes(kind | NESTED, &[]));
        let length = u16::try_from(self.0.len() - start).unwrap_or(u16::MAX);
        self.0[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    /// Appends bytes without an attribute header. An example is the struct that precedes the attributes of a
    /// nested interface.
    pub(super) fn raw(&mut self, value: &[u8]) -> &mut Self {
        self.0.extend(value);
        self
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        &self.0
    }
}

/// One message to the kernel.
#[derive(Debug)]
pub(super) struct Request(Vec<u8>);

impl Request {
    /// `header` is the struct that this kind of message begins with.
    pub(super) fn new(kind: u16, flags: u16, header: &[u8], attributes: &Attributes) -> Self {
        let length = HEADER + header.len() + attributes.0.len();
        let mut bytes = u32::try_from(length).unwrap_or(u32::MAX).to_ne_bytes().to_vec();
        bytes.extend(kind.to_ne_bytes());
        bytes.extend((flags | REQUEST).to_ne_bytes());
        // Zeros for the sequence number and the sender's port id. The sequence number is set when the request is
        // sent.
        bytes.extend([0; 8]);
        bytes.extend(header);
        bytes.extend(&attributes.0);
        Self(bytes)
    }

    fn number(&mut self, sequence: u32) {
        self.0[8..12].copy_from_slice(&sequence.to_ne_bytes());
    }
}

/// A socket to the kernel. It belongs to the network namespace in which it was opened.
#[derive(Debug)]
pub(super) struct Netlink {
    socket: OwnedFd,
    sequence: u32,
}

impl Netlink {
    /// A socket for interfaces, addresses and routes.
    pub(super) fn routes() -> io::Result<Self> {
        Self::open(None)
    }

    /// A socket for nftables.
    pub(super) fn firewall() -> io::Result<Self> {
        Self::open(Some(netlink::NETFILTER))
    }

    fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
        // If this process lacks the privilege to enlarge the buffer, the default size remains.
        set_socket_send_buffer_size_force(&socket, SEND_BUFFER).ok();
        // The kernel chooses the port id.
        bind(&socket, &SocketAddrNetlink::new(0, 0))?;
        Ok(Self { socket, sequence: 0 })
    }

    /// The socket's port id. Notifications use the port id to identify the socket that made a change.
    pub(super) fn number(&self) -> io::Result<u32> {
        let address = SocketAddrNetlink::try_from(getsockname(&self.socket)?)?;
        Ok(address.pid())
    }

    /// Sends requests together, and returns when the kernel has performed them. `last` is the index of the request
    /// that the kernel has to acknowledge.
    ///
    /// # Errors
    /// The first error that the kernel reports.
    pub(super) fn perform(&mut self, requests: &mut [Request], last: usize) -> io::Result<()> {
        let first = self.sequence + 1;
        for (at, request) in requests.iter_mut().enumerate() {
            self.sequence += 1;
            request.number(self.sequence);
            if at == last {
                request.0[6] |= u8::try_from(ACKNOWLEDGE).unwrap_or_default();
            }
        }
        let awaited = first + u32::try_from(last).unwrap_or_default();
        let parts: Vec<&[u8]> = requests.iter().map(|request| &request.0[..]).collect();
        send(&self.socket, &parts.concat(), SendFlags::empty())?;
        let mut answer = vec![0; 8192];
        loop {
            let (length, _) = recv(&self.socket, &mut *answer, RecvFlags::empty())?;
            for message in messages(&answer[..length.min(answer.len())]) {
                // Skip errors with a sequence number below `first`. They are left over from an earlier transaction
                // that had several errors.
                if message.kind == ERROR && message.sequence >= first {
                    match message.error() {
                        Some(error) => return Err(error),
                        None if message.sequence == awaited => return Ok(()),
                        None => {}
                    }
                }
            }
        }
    }

    /// Dumps all objects of one kind. Returns the bodies of the response messages. Each body begins with the
    /// header struct for that kind of object.
    pub(super) fn list(&mut self, mut request: Request) -> io::Result<Vec<Vec<u8>>> {
        self.sequence += 1;
        request.number(self.sequence);
        request.0[6..8].copy_from_slice(&(REQUEST | DUMP).to_ne_bytes());
        send(&self.socket, &request.0, SendFlags::empty())?;
        let (mut answer, mut all) = (vec![0; LIST_BYTES], Vec::new());
        loop {
            let (length, _) = recv(&self.socket, &mut *answer, RecvFlags::empty())?;
            for message in messages(&answer[..length.min(answer.len())]) {
                match message.kind {
                    // The message belongs to an earlier request.
                    _ if message.sequence != self.sequence => {}
                    DONE => return Ok(all),
                    ERROR => {
                        return Err(message.error().unwrap_or_else(|| io::ErrorKind::Other.into()));
                    }
                    _ => all.push(message.body.to_vec()),
                }
            }
        }
    }

    /// Asks for one object. Returns the body of the response, as [`Self::list`] does.
    pub(super) fn fetch(&mut self, mut request: Request) -> io::Result<Vec<u8>> {
        self.sequence += 1;
        request.number(self.sequence);
        send(&self.socket, &request.0, SendFlags::empty())?;
        let mut answer = vec![0; LIST_BYTES];
        loop {
            let (length, _) = recv(&self.socket, &mut *answer, RecvFlags::empty())?;
            for message in messages(&answer[..length.min(answer.len())]) {
                match message.kind {
                    // The message belongs to an earlier request.
                    _ if message.sequence != self.sequence => {}
                    ERROR => {
                        return Err(message.error().unwrap_or_else(|| io::ErrorKind::Other.into()));
                    }
                    _ => return Ok(message.body.to_vec()),
                }
            }
        }
    }

    /// Performs one request.
    pub(super) fn one(&mut self, request: Request) -> io::Result<()> {
        self.perform(&mut [request], 0)
    }
}

/// A message from the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) kind: u16,
    sequence: u32,
    /// The port id of the socket whose request caused the message.
    pub(super) cause: u32,
    pub(super) body: &'a [u8],
}

impl Message<'_> {
    /// The error in a message of the kind [`ERROR`]; `None` for an acknowledgement.
    fn error(&self) -> Option<io::Error> {
        let (code, _) = self.body.split_first_chunk()?;
        let code = i32::from_ne_bytes(*code);
        (code != 0).then(|| io::Error::from_raw_os_error(code.saturating_neg()))
    }
}

/// Splits a response into messages. Truncated messages are ignored, unless they are errors. Errors are kept
/// because they include a copy of the refused request, and so can be longer than the receive buffer.
pub(super) fn messages(mut answer: &[u8]) -> Vec<Message<'_>> {
    let mut messages = Vec::new();
    while let Some((header, _)) = answer.split_first_chunk::<HEADER>() {
        let word = |at: usize| [header[at], header[at + 1], header[at + 2], header[at + 3]];
        let length = usize::try_from(u32::from_ne_bytes(word(0))).unwrap_or(usize::MAX);
        let kind = u16::from_ne_bytes([header[4], header[5]]);
        let end = if kind == ERROR { length.min(answer.len()) } else { length };
        if let Some(body) = answer.get(HEADER..end) {
            let [sequence, cause] = [8, 12].map(|at| u32::from_ne_bytes(word(at)));
            messages.push(Message { kind, sequence, cause, body });
        }
        let next = length.max(HEADER).checked_next_multiple_of(4);
        answer = next.and_then(|next| answer.get(next..)).unwrap_or_default();
    }
    messages
}

/// Finds the attribute `wanted` in the attribute list `all`, and returns its value.
pub(super) fn attribute(mut all: &[u8], wanted: u16) -> Option<&[u8]> {
    while let Some((&[low, high, kind, more], _)) = all.split_first_chunk() {
        let length = usize::from(u16::from_ne_bytes([low, high]));
        if u16::from_ne_bytes([kind, more]) & !NESTED == wanted {
            return all.get(4..length);
        }
        all = all.get(length.max(4).next_multiple_of(4)..)?;
    }
    None
}

/// The values of all attributes in the attribute list `all`.
pub(super) fn values(mut all: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_ne_bytes(*all.first_chunk::<2>()?));
        let value = all.get(4..length)?;
        all = all.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(value)
    })
}

/// Like [`attribute`], for a number in the machine's byte order.
pub(super) fn number(all: &[u8], wanted: u16) -> Option<u32> {
    attribute(all, wanted)?.try_into().ok().map(u32::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_have_their_length_and_end_at_multiples_of_four() {
        let mut all = Attributes::default();
        all.text(3, "lo").nest(18, |inner| {
            inner.word(1, 7);
        });
        let word = |text: &[u8]| text.to_vec();
        let expect = [
            word(&7_u16.to_ne_bytes()),
            word(&3_u16.to_ne_bytes()),
            word(b"lo\0\0"),
            word(&12_u16.to_ne_bytes()),
            word(&(18 | NESTED).to_ne_bytes()),
            word(&8_u16.to_ne_bytes()),
            word(&1_u16.to_ne_bytes()),
            word(&[0, 0, 0, 7]),
        ];
        assert_eq!(all.0, expect.concat());
    }

    #[test]
    fn attributes_are_found_among_others() {
        let mut all = Attributes::default();
        all.text(3, "lo").number(4, 7).nest(18, |inner| {
            inner.word(1, 7);
        });
        assert_eq!((attribute(&all.0, 3), number(&all.0, 4)), (Some(&b"lo\0"[..]), Some(7)));
        assert_eq!((attribute(&all.0, 18).map(<[u8]>::len), attribute(&all.0, 5)), (Some(8), None));
        assert_eq!(attribute(&all.0[..10], 4), None, "the attribute is truncated");
    }

    #[test]
    fn a_cut_answer_has_fewer_messages() {
        let message = |sequence: u32, error: i32| {
            let mut bytes = 36_u32.to_ne_bytes().to_vec();
            bytes.extend(ERROR.to_ne_bytes());
            bytes.extend([0; 2]);
            bytes.extend(sequence.to_ne_bytes());
            bytes.extend([0; 4]);
            bytes.extend(error.to_ne_bytes());
            bytes.resize(36, 0);
            bytes
        };
        let results = |answer: &[u8]| {
            let code = |one: &Message<'_>| one.error().and_then(|error| error.raw_os_error());
            messages(answer).iter().map(|one| (one.sequence, code(one))).collect::<Vec<_>>()
        };
        let both = [message(1, -17), message(2, 0)].concat();
        assert_eq!(results(&both), [(1, Some(17)), (2, None)]);
        assert_eq!(results(&both[..40]), [(1, Some(17))]);
        assert_eq!(results(&both[..20]), [(1, Some(17))], "a truncated error is still read");
        assert_eq!(results(&[0; 64]), []);
    }
}
