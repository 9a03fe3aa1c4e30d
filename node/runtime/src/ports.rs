//! Published ports of tasks that share the network of their node. When a program binds to its target port, the
//! socket is bound to the published port instead.
//!
//! BPF programs of the task's cgroup change the port of each `bind`, so no packet is copied or changed. The kernel
//! removes these programs together with the cgroup. A task with its own network needs no such programs. See
//! docs/design/runtime.md.

use std::fmt;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::Path;

use swarm_model::port::{self, Port, Protocol, PublishMode};

use crate::Launch;
use crate::bpf::{self, Assembler, Hook, Instruction, Label, Memory, Refused, Register};
use crate::cgroup::Group;

/// The hooks that both TCP and UDP ports need. The `bind` hooks are attached last, because the other programs do
/// nothing until a `bind` to a target port has been translated. If attaching fails halfway, the programs that are
/// already attached therefore have no effect.
const ALL: [(Hook, Change, Address); 6] = [
    (Hook::Name4, Change::Show, Address::Any),
    (Hook::Name6, Change::Show, Address::Any),
    (Hook::Connect4, Change::Lead, Address::Loopback4),
    (Hook::Connect6, Change::Lead, Address::Loopback6),
    (Hook::Bind4, Change::Publish, Address::Any),
    (Hook::Bind6, Change::Publish, Address::Any),
];
/// The hooks for datagrams of unconnected sockets.
const DATAGRAMS: [(Hook, Change, Address); 4] = [
    (Hook::Send4, Change::Lead, Address::Loopback4),
    (Hook::Send6, Change::Lead, Address::Loopback6),
    (Hook::Receive4, Change::Show, Address::Loopback4),
    (Hook::Receive6, Change::Show, Address::Loopback6),
];

/// How a BPF program changes the port of a socket address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// Replaces the target port with the published port, and records that the task listens on the port.
    Publish,
    /// Replaces the target port with the published port, if the task listens on the port.
    Lead,
    /// Replaces the published port with the target port, if the task listens on the port.
    Show,
}

/// The addresses whose port a BPF program changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Address {
    Any,
    /// The addresses of this host's loopback device. There is one variant for each address family.
    Loopback4,
    Loopback6,
}

/// Offsets in `struct bpf_sock_addr` of `include/uapi/linux/bpf.h`.
const ADDRESS_4: i16 = 4;
const ADDRESS_6: i16 = 8;
const PORT: i16 = 24;
const SOCKET_TYPE: i16 = 32;

/// The registers hold, in this order: the socket's type, its port, a pointer to the word that records whether the
/// task listens on that port, and a temporary value.
const KIND: Register = Register::A;
const NUMBER: Register = Register::B;
const MARK: Register = Register::C;
const VALUE: Register = Register::D;

/// Why published ports are not translated.
#[derive(Debug)]
pub(crate) enum Obstacle {
    /// The task has no cgroup to attach the programs to.
    NoGroup,
    /// The kernel refused the BPF programs.
    Kernel(Refused),
}

impl From<io::Error> for Obstacle {
    fn from(error: io::Error) -> Self {
        Self::Kernel(error.into())
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoGroup => f.write_str("there is no writable cgroup v2"),
            Self::Kernel(refused) => match refused.error.raw_os_error() {
                Some(libc::EPERM) => f.write_str("the daemon may not load BPF programs"),
                Some(libc::ENOSYS) => f.write_str("the kernel has no BPF"),
                _ => write!(f, "the kernel refuses BPF programs for sockets: {refused}"),
            },
        }
    }
}

/// Sets up the translation for a task that will start in this group. Returns the translated ports.
pub(crate) fn translated(launch: &Launch, group: &Group) -> Vec<Port> {
    let ports = port::translated(&launch.ports);
    if ports.is_empty() {
        return ports;
    }
    match translate(&ports, group.unified.as_deref()) {
        Ok(()) => ports,
        Err(obstacle) => {
            let task_id = launch.task;
            tracing::warn!(%task_id, %obstacle, "the published ports of a task are not translated");
            Vec::new()
        }
    }
}

/// Sets up the translation of `ports` for a cgroup. If a socket binds to a target port, it gets the published port
/// instead. No two ports of the same protocol have the same target.
fn translate(ports: &[Port], group: Option<&Path>) -> Result<(), Obstacle> {
    let group = File::open(group.ok_or(Obstacle::NoGroup)?)?;
    let marks = Memory::new(ports.len())?;
    let has_datagrams = ports.iter().any(|port| port.protocol == Protocol::Udp);
    let datagrams = DATAGRAMS.into_iter().filter(|_hook| has_datagrams);
    let load = |(hook, change, address)| {
        let loaded = bpf::load(hook, &program(change, address, ports, &marks));
        loaded.map(|program| (hook, program)).map_err(Obstacle::Kernel)
    };
    let programs = datagrams.chain(ALL).map(load).collect::<Result<Vec<_>, _>>()?;
    for (hook, program) in &programs {
        bpf::attach(&group, *hook, program)?;
    }
    Ok(())
}

/// Tries [`translate`] on a group without processes.
pub(crate) fn try_in(group: &Path) -> Result<(), Obstacle> {
    let port = |protocol| Port { protocol, target: 80, published: 8080, mode: PublishMode::Host };
    translate(&[port(Protocol::Tcp), port(Protocol::Udp)], Some(group))
}

/// A BPF program that applies `change` to the port of each socket address that matches `address`. The program
/// never refuses an operation. `marks` has one word for each port, which records whether the task listens on that
/// port.
fn program(
    change: Change,
    address: Address,
    ports: &[Port],
    marks: &impl AsRawFd,
) -> Vec<Instruction> {
    let mut program = Assembler::default();
    let end = program.label();
    match address {
        Address::Any => {}
        Address::Loopback4 => only_loopback_4(&mut program, ADDRESS_4, end),
        Address::Loopback6 => only_loopback_6(&mut program, end),
    }
    program.load(KIND, Register::Context, SOCKET_TYPE);
    program.load(NUMBER, Register::Context, PORT);
    for (word, port) in ports.iter().enumerate() {
        let next = program.label();
        let (from, to) = match change {
            Change::Publish | Change::Lead => (port.target, port.published),
            Change::Show => (port.published, port.target),
        };
        program.jump_unless(KIND, socket_type(port.protocol), next);
        program.jump_unless(NUMBER, from.to_be().into(), next);
        program.point(MARK, marks, word);
        if change == Change::Publish {
            program.set(VALUE, 1);
            program.store(MARK, 0, VALUE);
        } else {
            program.load(VALUE, MARK, 0);
            program.jump_if(VALUE, 0, next);
        }
        program.set(VALUE, to.to_be().into());
        program.store(Register::Context, PORT, VALUE);
        program.answer(1);
        program.here(next);
    }
    program.here(end);
    program.answer(1);
    program.finish()
}

/// Sockets are compared by type and not by protocol, because Go programs listen with MPTCP, which has its own
/// protocol number.
fn socket_type(protocol: Protocol) -> u32 {
    match protocol {
        Protocol::Tcp => libc::SOCK_STREAM.unsigned_abs(),
        Protocol::Udp => libc::SOCK_DGRAM.unsigned_abs(),
    }
}

/// Jumps to `otherwise` unless the address is in 127.0.0.0/8 or is 0.0.0.0. A connection to 0.0.0.0 also reaches
/// this host.
fn only_loopback_4(program: &mut Assembler, place: i16, otherwise: Label) {
    let (mask, net) = (Ipv4Addr::new(255, 0, 0, 0), Ipv4Addr::new(127, 0, 0, 0));
    let is_loopback = program.label();
    program.load(VALUE, Register::Context, place);
    program.jump_if(VALUE, 0, is_loopback);
    program.and(VALUE, u32::from_ne_bytes(mask.octets()));
    program.jump_unless(VALUE, u32::from_ne_bytes(net.octets()), otherwise);
    program.here(is_loopback);
}

/// Jumps to `otherwise` unless the address is `::1`, `::`, or the IPv6 form of an IPv4 address that
/// `only_loopback_4` accepts.
fn only_loopback_6(program: &mut Assembler, otherwise: Label) {
    let word = |of: Ipv6Addr, at: usize| {
        let octets = of.octets();
        u32::from_ne_bytes([octets[at], octets[at + 1], octets[at + 2], octets[at + 3]])
    };
    let (is_mapped, is_loopback) = (program.label(), program.label());
    for first in [0, 4] {
        program.load(VALUE, Register::Context, ADDRESS_6 + first);
        program.jump_unless(VALUE, 0, otherwise);
    }
    program.load(VALUE, Register::Context, ADDRESS_6 + 8);
    program.jump_if(VALUE, word(Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 8), is_mapped);
    program.jump_unless(VALUE, 0, otherwise);
    program.load(VALUE, Register::Context, ADDRESS_6 + 12);
    program.jump_if(VALUE, 0, is_loopback);
    program.jump_unless(VALUE, word(Ipv6Addr::LOCALHOST, 12), otherwise);
    program.jump(is_loopback);
    program.here(is_mapped);
    only_loopback_4(program, ADDRESS_6 + 12, otherwise);
    program.here(is_loopback);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bpf::machine;

    const WORDS: usize = 16;

    /// A task with its ports, before it listens anywhere.
    struct Task {
        ports: Vec<Port>,
        marks: Vec<u32>,
    }

    impl Task {
        fn new(ports: &[(Protocol, u16, u16)]) -> Self {
            let port = |&(protocol, published, target)| Port {
                protocol,
                target,
                published,
                mode: PublishMode::Host,
            };
            Self { ports: ports.iter().map(port).collect(), marks: vec![0; ports.len()] }
        }

        /// The port in a socket address after the program for `change` has run.
        fn sees(&mut self, change: Change, ip: &str, protocol: Protocol, port: u16) -> u16 {
            let mut context = [0; WORDS];
            let place = |offset: i16| usize::from(offset.unsigned_abs()) / 4;
            let words = |octets: &[u8]| -> Vec<u32> {
                octets.chunks(4).map(|it| u32::from_ne_bytes(it.try_into().unwrap())).collect()
            };
            let address = match ip.parse().unwrap() {
                std::net::IpAddr::V4(ip) => {
                    context[place(ADDRESS_4)] = words(&ip.octets())[0];
                    Address::Loopback4
                }
                std::net::IpAddr::V6(ip) => {
                    context[place(ADDRESS_6)..][..4].copy_from_slice(&words(&ip.octets()));
                    Address::Loopback6
                }
            };
            let address = if change == Change::Publish { Address::Any } else { address };
            context[place(SOCKET_TYPE)] = socket_type(protocol);
            context[place(PORT)] = port.to_be().into();
            let memory = File::open("/dev/null").unwrap();
            let program = program(change, address, &self.ports, &memory);
            assert_eq!(machine::run(&program, &mut context, &mut self.marks), 1);
            u16::from_be(context[place(PORT)].try_into().unwrap())
        }
    }

    #[test]
    fn a_task_listens_on_the_published_port_and_sees_its_target() {
        let (tcp, udp) = (Protocol::Tcp, Protocol::Udp);
        let mut task = Task::new(&[(tcp, 8080, 80), (udp, 5353, 53)]);
        // Before the task listens, these ports belong to other programs.
        assert_eq!(task.sees(Change::Lead, "127.0.0.1", tcp, 80), 80);
        assert_eq!(task.sees(Change::Show, "127.0.0.1", tcp, 8080), 8080);
        assert_eq!(task.sees(Change::Publish, "0.0.0.0", tcp, 8080), 8080);
        assert_eq!(task.sees(Change::Publish, "0.0.0.0", udp, 80), 80);
        assert_eq!(task.sees(Change::Publish, "0.0.0.0", tcp, 80), 8080);
        assert_eq!(task.sees(Change::Publish, "::", udp, 53), 5353);
        for (ip, is_own) in [
            ("127.0.0.1", true),
            ("127.9.9.9", true),
            ("0.0.0.0", true),
            ("::1", true),
            ("::", true),
            ("::ffff:127.0.0.1", true),
            ("10.0.0.1", false),
            ("::2", false),
            ("::ffff:10.0.0.1", false),
            ("fe80::1", false),
            ("0:0:1::1", false),
        ] {
            let expect = |own, other| if is_own { own } else { other };
            assert_eq!(task.sees(Change::Lead, ip, tcp, 80), expect(8080, 80), "{ip}");
            assert_eq!(task.sees(Change::Lead, ip, udp, 53), expect(5353, 53), "{ip}");
            assert_eq!(task.sees(Change::Show, ip, udp, 5353), expect(53, 5353), "{ip}");
            assert_eq!(task.sees(Change::Lead, ip, tcp, 81), 81, "{ip}");
        }
    }
}
