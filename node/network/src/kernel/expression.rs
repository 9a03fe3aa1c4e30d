//! The expressions of nftables rules. An expression loads or compares registers, or gives a verdict.
//!
//! The numbers come from `include/uapi/linux/netfilter/nf_tables.h`. Registers have four bytes. A key of several
//! fields occupies consecutive registers.

use std::net::Ipv4Addr;

use super::family::Family;
use super::netlink::Attributes;

/// The kernel's number for the first 4-byte register. The kernel also has 16-byte registers, numbered from 1, in
/// the same memory: register 1 overlaps the first four 4-byte registers.
const FIRST_REGISTER: u32 = 8;
/// The verdict register.
const VERDICT: u32 = 0;
/// The keys that select the packet's mark in `meta`, and the connection's mark in `ct`.
const MARK: u32 = 3;
const CONNECTION_MARK: u32 = 3;

/// A header of a frame. The values are the kernel's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Header {
    Link = 0,
    Network = 1,
    Transport = 2,
}

/// A field of a packet, of its metadata or of its conntrack entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field {
    /// The source address; for IPv6, its last four bytes.
    Source,
    /// The destination address; for IPv6, its last four bytes.
    Destination,
    /// The first twelve bytes of the IPv6 source address.
    SourcePrefix,
    /// The first twelve bytes of the IPv6 destination address.
    DestinationPrefix,
    /// The first four bytes of the IPv6 source address.
    SourceStart,
    /// The index of the input interface if the route back to the source uses that interface; otherwise 0.
    ReversePath,
    /// The destination port of TCP and UDP.
    Port,
    /// The protocol above IP.
    Protocol,
    /// The index of the input interface.
    InputInterface,
    /// The index of the output interface.
    OutputInterface,
    /// The name of the input interface, in four registers.
    InputName,
    /// The name of the output interface, in four registers.
    OutputName,
    /// The conntrack state.
    State,
    /// The type of the packet's destination address: 2 is an address of this host.
    AddressType,
    /// The last four bytes of the source MAC address.
    SourceMac,
    /// The mark of the packet's connection.
    ConnectionMark,
    /// The conntrack status: 32 is `DST_NAT`.
    Status,
    /// The conntrack direction, in one byte: 1 is the reply direction.
    Direction,
    /// The IPv4 destination of the connection before NAT.
    OriginalDestination,
    /// The protocol above Ethernet, in two bytes.
    EtherType,
    /// Any part of a header. Offset and length are in bytes.
    Bytes { header: Header, offset: u32, length: u32 },
}

/// The reply to a rejected packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    /// Ends the TCP connection.
    Reset,
    /// "Host unreachable".
    Unreachable,
    /// "Prohibited".
    Prohibited,
}

/// One expression of a rule. `at` is the number of a register, from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Expression {
    /// Loads a field into a register.
    Read { what: Field, at: u32 },
    /// Loads a constant of four bytes.
    Load { value: [u8; 4], at: u32 },
    /// Loads the number of a port.
    LoadPort { value: u16, at: u32 },
    /// Loads the first twelve bytes of an IPv6 address into three registers.
    LoadPrefix { value: [u8; 12], at: u32 },
    /// Loads an IPv6 address into four registers.
    LoadIpv6 { value: [u8; 16], at: u32 },
    /// Sets the packet's mark, which selects a different routing table.
    Mark { at: u32 },
    /// Sets the mark of the packet's connection.
    MarkConnection { at: u32 },
    /// Sets the conntrack zone of the original direction to the first two bytes of the register. Replies have no
    /// zone, so the kernel changes the source port if two connections would have the same reply tuple.
    Zone { at: u32 },
    /// Keeps only those bits of the register that are set in `mask`.
    Mask { at: u32, mask: Ipv4Addr },
    /// The rule continues if the register has this value.
    Is { at: u32, value: Vec<u8> },
    /// The rule continues if the register does not have this value.
    IsNot { at: u32, value: Vec<u8> },
    /// The rule continues if the registers have at least this value, in network byte order.
    AtLeast { at: u32, value: Vec<u8> },
    /// The rule continues if the registers have at most this value, in network byte order.
    AtMost { at: u32, value: Vec<u8> },
    /// The rule continues if the key that begins at `at` is in a set.
    In { set: String, at: u32 },
    /// The rule continues if the key that begins at `at` is not in a set.
    NotIn { set: String, at: u32 },
    /// Replaces the key at `at` by its value in a map.
    Find { map: String, at: u32 },
    /// Looks up the key at `at` in a map, and loads the value into the registers that begin at `to`.
    FindInto { map: String, at: u32, to: u32 },
    /// Looks up the key at `at` in a map. If the map has a chain for the key, processing continues in that chain.
    Goto { map: String, at: u32 },
    /// Loads a random number in the range `0..below`.
    Random { below: u32, at: u32 },
    /// Loads a hash in the range `0..below`. The hash covers `length` bytes, starting at the register `from`.
    /// Every node computes the same hash.
    Hash { from: u32, length: u32, below: u32, at: u32 },
    /// Redirects the connection to the address that begins in register `at`. With `has_port`, the register after
    /// the address holds the new destination port.
    Dnat { at: u32, has_port: bool },
    /// Replaces the source address by the one in a register.
    Snat { at: u32 },
    /// Replaces the source address by that of the outgoing interface.
    Masquerade,
    /// Overwrites a part of a header with the registers that begin at `at`. Checksums stay unchanged.
    Write { header: Header, offset: u32, length: u32, at: u32 },
    /// Sends a copy of the frame through the interface whose index is in the register.
    Duplicate { at: u32 },
    /// Sends the frame through the interface whose index is in register `at`, and ends its processing. With `hop`,
    /// the register of a neighbour's IPv4 address, the frame gets the MAC address of that neighbour.
    Forward { at: u32, hop: Option<u32> },
    /// Runs another chain, and then continues with the next rule.
    Jump(String),
    /// Lets the packet pass.
    Accept,
    /// Drops the packet.
    Drop,
    /// Rejects the packet with a reply.
    Reject(Reply),
}

impl Expression {
    /// Adds this expression to the list of a rule.
    pub(super) fn add_to(&self, family: Family, list: &mut Attributes) {
        const ELEMENT: u16 = 1;
        const NAME: u16 = 1;
        const DATA: u16 = 2;
        list.nest(ELEMENT, |element| {
            let (name, data) = self.encoded(family);
            element.text(NAME, name).nest(DATA, |inner| {
                inner.raw(data.as_slice());
            });
        });
    }

    /// The expression's name in the kernel, and its attributes.
    fn encoded(&self, family: Family) -> (&'static str, Attributes) {
        let mut data = Attributes::default();
        let register = |at: &u32| FIRST_REGISTER + at;
        let value = |data: &mut Attributes, kind: u16, bytes: &[u8]| {
            const VALUE: u16 = 1;
            data.nest(kind, |inner| {
                inner.bytes(VALUE, bytes);
            });
        };
        let name = match self {
            Self::Read { what, at } => return read(*what, family, register(at)),
            Self::Load { value, at } => return load(value, register(at)),
            Self::LoadPrefix { value, at } => return load(value, register(at)),
            Self::LoadIpv6 { value, at } => return load(value, register(at)),
            Self::LoadPort { value, at } => return load(&value.to_be_bytes(), register(at)),
            Self::Mark { at } => {
                data.word(2, MARK).word(3, register(at));
                "meta"
            }
            Self::MarkConnection { at } => {
                data.word(2, CONNECTION_MARK).word(4, register(at));
                "ct"
            }
            Self::Zone { at } => {
                const ZONE: u32 = 17;
                const ORIGINAL_DIRECTION: u8 = 0;
                data.word(2, ZONE).bytes(3, &[ORIGINAL_DIRECTION]).word(4, register(at));
                "ct"
            }
            Self::Mask { at, mask } => {
                data.word(1, register(at)).word(2, register(at)).word(3, 4);
                value(&mut data, 4, &mask.octets());
                value(&mut data, 5, &[0; 4]);
                "bitwise"
            }
            Self::Is { at, value } => return compare(register(at), 0, value),
            Self::IsNot { at, value } => return compare(register(at), 1, value),
            Self::AtMost { at, value } => return compare(register(at), 3, value),
            Self::AtLeast { at, value } => return compare(register(at), 5, value),
            Self::In { set: name, at }
            | Self::NotIn { set: name, at }
            | Self::Find { map: name, at }
            | Self::FindInto { map: name, at, .. }
            | Self::Goto { map: name, at } => return self.lookup(name, register(at)),
            Self::Random { below, at } => return random(*below, register(at)),
            Self::Hash { from, length, below, at } => {
                return hash((register(from), *length), *below, register(at));
            }
            Self::Dnat { at, has_port } => return redirect(family, register(at), *has_port),
            Self::Snat { at } => return replace_source(family, register(at)),
            Self::Masquerade => "masq",
            Self::Write { header, offset, length, at } => {
                data.word(2, *header as u32)
                    .word(3, *offset)
                    .word(4, *length)
                    .word(5, register(at));
                "payload"
            }
            Self::Duplicate { at } => {
                data.word(2, register(at));
                "dup"
            }
            Self::Forward { at, hop } => return forward(register(at), hop.as_ref().map(register)),
            Self::Jump(chain) => return jump(chain),
            Self::Accept => return verdict(1),
            Self::Drop => return verdict(0),
            Self::Reject(reply) => return refuse(*reply, family),
        };
        (name, data)
    }

    /// Looks up the key at `from` in a set or a map.
    fn lookup(&self, name: &str, from: u32) -> (&'static str, Attributes) {
        const INVERTED: u32 = 1;
        let mut data = Attributes::default();
        data.text(1, name).word(2, from);
        match self {
            Self::NotIn { .. } => data.word(5, INVERTED),
            Self::Find { .. } => data.word(3, from),
            Self::FindInto { to, .. } => data.word(3, FIRST_REGISTER + to),
            Self::Goto { .. } => data.word(3, VERDICT),
            _ => &mut data,
        };
        ("lookup", data)
    }
}

fn load(constant: &[u8], to: u32) -> (&'static str, Attributes) {
    let mut data = Attributes::default();
    data.word(1, to).nest(2, |inner| {
        inner.bytes(1, constant);
    });
    ("immediate", data)
}

/// `operator` is one of `enum nft_cmp_ops`.
fn compare(from: u32, operator: u32, constant: &[u8]) -> (&'static str, Attributes) {
    let mut data = Attributes::default();
    data.word(1, from).word(2, operator).nest(3, |inner| {
        inner.bytes(1, constant);
    });
    ("cmp", data)
}

fn random(below: u32, to: u32) -> (&'static str, Attributes) {
    const RANDOM: u32 = 1;
    let mut data = Attributes::default();
    data.word(1, to).word(2, below).word(3, RANDOM);
    ("numgen", data)
}

fn hash((from, length): (u32, u32), below: u32, to: u32) -> (&'static str, Attributes) {
    const SEED: u32 = 1;
    let mut data = Attributes::default();
    data.word(1, from).word(2, to).word(3, length).word(4, below).word(5, SEED);
    ("hash", data)
}

fn redirect(family: Family, address: u32, has_port: bool) -> (&'static str, Attributes) {
    const DESTINATION: u32 = 1;
    let mut data = Attributes::default();
    data.word(1, DESTINATION).word(2, family.number().into()).word(3, address);
    if has_port {
        data.word(5, address + if family == Family::Ipv6 { 4 } else { 1 });
    }
    ("nat", data)
}

fn replace_source(family: Family, address: u32) -> (&'static str, Attributes) {
    const SOURCE: u32 = 0;
    let mut data = Attributes::default();
    data.word(1, SOURCE).word(2, family.number().into()).word(3, address);
    ("nat", data)
}

fn forward(interface: u32, hop: Option<u32>) -> (&'static str, Attributes) {
    let mut data = Attributes::default();
    data.word(1, interface);
    if let Some(hop) = hop {
        data.word(2, hop).word(3, Family::Ipv4.number().into());
    }
    ("fwd", data)
}

fn jump(chain: &str) -> (&'static str, Attributes) {
    const JUMP: u32 = (-3_i32).cast_unsigned();
    let mut data = Attributes::default();
    data.word(1, VERDICT).nest(2, |inner| {
        inner.nest(2, |verdict| {
            verdict.word(1, JUMP).text(2, chain);
        });
    });
    ("immediate", data)
}

/// A final decision: 0 drops the packet, 1 accepts it.
fn verdict(code: u32) -> (&'static str, Attributes) {
    let mut data = Attributes::default();
    data.word(1, VERDICT).nest(2, |inner| {
        inner.nest(2, |verdict| {
            verdict.word(1, code);
        });
    });
    ("immediate", data)
}

fn refuse(reply: Reply, family: Family) -> (&'static str, Attributes) {
    // The kind of reply (0 is ICMP "destination unreachable", 1 is a TCP reset), and the ICMP code.
    let (kind, code) = match (reply, family) {
        (Reply::Reset, _) => (1, 0),
        (Reply::Unreachable, Family::Ipv4 | Family::Device) => (0, 1),
        (Reply::Unreachable, Family::Ipv6) => (0, 3),
        (Reply::Prohibited, Family::Ipv4 | Family::Device) => (0, 13),
        (Reply::Prohibited, Family::Ipv6) => (0, 1),
    };
    let mut data = Attributes::default();
    data.word(1, kind).bytes(2, &[code]);
    ("reject", data)
}

fn read(what: Field, family: Family, to: u32) -> (&'static str, Attributes) {
    const LINK: u32 = Header::Link as u32;
    const NETWORK: u32 = Header::Network as u32;
    const TRANSPORT: u32 = Header::Transport as u32;
    let mut data = Attributes::default();
    data.word(1, to);
    let payload = |base: u32, offset: u32, length: u32| ("payload", vec![base, offset, length]);
    let (name, rest) = match what {
        Field::SourcePrefix => payload(NETWORK, 8, 12),
        Field::DestinationPrefix => payload(NETWORK, 24, 12),
        Field::SourceStart => payload(NETWORK, 8, 4),
        Field::Source if family == Family::Ipv6 => payload(NETWORK, 20, 4),
        Field::Destination if family == Family::Ipv6 => payload(NETWORK, 36, 4),
        Field::Source => payload(NETWORK, 12, 4),
        Field::Destination => payload(NETWORK, 16, 4),
        Field::Port => payload(TRANSPORT, 2, 2),
        Field::SourceMac => payload(LINK, 8, 4),
        Field::Bytes { header, offset, length } => payload(header as u32, offset, length),
        Field::EtherType => ("meta", vec![1]),
        Field::Protocol => ("meta", vec![16]),
        Field::InputInterface => ("meta", vec![4]),
        Field::OutputInterface => ("meta", vec![5]),
        Field::InputName => ("meta", vec![6]),
        Field::OutputName => ("meta", vec![7]),
        Field::State => ("ct", vec![0]),
        Field::Direction => ("ct", vec![1]),
        Field::Status => ("ct", vec![2]),
        Field::ConnectionMark => ("ct", vec![CONNECTION_MARK]),
        Field::OriginalDestination => {
            const ORIGINAL_DIRECTION: u8 = 0;
            data.bytes(3, &[ORIGINAL_DIRECTION]);
            ("ct", vec![20])
        }
        Field::ReversePath => {
            const INTERFACE: u32 = 1;
            const OF_SOURCE_AND_INPUT: u32 = 1 | 8;
            ("fib", vec![INTERFACE, OF_SOURCE_AND_INPUT])
        }
        Field::AddressType => {
            const TYPE: u32 = 3;
            const OF_DESTINATION: u32 = 2;
            ("fib", vec![TYPE, OF_DESTINATION])
        }
    };
    for (kind, value) in (2..).zip(rest) {
        data.word(kind, value);
    }
    (name, data)
}
