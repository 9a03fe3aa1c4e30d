//! Reads the IPv4 table `filter` of iptables-legacy, which nftables does not show. Conditions are not evaluated.
//!
//! The layouts are those of `include/uapi/linux/netfilter_ipv4/ip_tables.h`.

use std::os::fd::{AsRawFd as _, OwnedFd};

use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};

const TABLE: &str = "filter";
const GET_INFO: i32 = 64;
const GET_ENTRIES: i32 = 65;
/// The length of a table's name, with which each request begins.
const NAME: usize = 32;
/// The size of `ipt_getinfo`, and the offsets of `hook_entry` and `underflow` of `FORWARD`, and `size`.
const INFO: usize = 84;
const INFO_FIRST: usize = 44;
const INFO_POLICY: usize = 64;
const INFO_SIZE: usize = 80;
/// The offset of the rules in `ipt_get_entries`.
const RULES: usize = (NAME + 4).next_multiple_of(align_of::<u64>());
/// The sizes of `ipt_ip` and `ipt_entry`, and the offsets of the interfaces and `next_offset` in the latter.
const CONDITIONS: usize = 84;
const ENTRY: usize = 112;
const ENTRY_IN: usize = 16;
const ENTRY_OUT: usize = 32;
const ENTRY_NEXT: usize = 90;
/// The size of `xt_entry_target`. The verdict of a target without a name follows it.
const TARGET: usize = 32;
/// `-NF_ACCEPT - 1`.
const ACCEPT: u32 = u32::MAX - 1;
/// `-NF_DROP - 1`.
const DROP: u32 = u32::MAX;

/// The table in the calling thread's namespace.
#[derive(Debug)]
pub(crate) struct LegacyFilter {
    /// The position in `FORWARD`, from 1, of the rule or the policy that drops all remaining packets.
    pub(crate) drops_at: Option<usize>,
    /// The interfaces for which the chain `DOCKER` decides.
    pub(crate) bridges: Vec<String>,
    rules: Vec<u8>,
}

impl LegacyFilter {
    /// `None` if there is no such table, or if this process may not read it.
    pub(crate) fn read() -> Option<Self> {
        // A request for an absent table would create it.
        let tables = std::fs::read_to_string("/proc/thread-self/net/ip_tables_names").ok()?;
        tables.lines().find(|name| *name == TABLE)?;
        let socket = socket_with(
            AddressFamily::INET,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            Some(ipproto::RAW),
        )
        .ok()?;
        let info = ask(&socket, GET_INFO, vec![0; INFO])?;
        let (size, policy) = (number(&info, INFO_SIZE)?, number(&info, INFO_POLICY)?);
        let mut request = vec![0; RULES + size as usize];
        request[NAME..NAME + 4].copy_from_slice(&size.to_ne_bytes());
        let rules = ask(&socket, GET_ENTRIES, request)?.split_off(RULES);
        let forward = entries(&rules, number(&info, INFO_FIRST)? as usize);
        let forward = forward.take_while(|(at, _)| *at <= policy as usize);
        let last =
            (1..).zip(forward).find_map(|(position, (_, rule))| Some((position, drops_all(rule)?)));
        let drops_at = last.and_then(|(position, drops)| drops.then_some(position));
        Some(Self { drops_at, bridges: bridges(&rules), rules })
    }

    /// Whether rules name `interface` for both directions, also by a pattern like `swarm-+`.
    pub(crate) fn names(&self, interface: &str) -> bool {
        let fits = |name: &[u8]| match name.strip_suffix(b"+") {
            Some(prefix) => interface.as_bytes().starts_with(prefix),
            None => name == interface.as_bytes(),
        };
        let is_named = |side: usize| entries(&self.rules, 0).any(|(_, it)| fits(text(&it[side..])));
        is_named(ENTRY_IN) && is_named(ENTRY_OUT)
    }

    /// Whether ufw is enabled, and keeps its rules in this table.
    pub(crate) fn has_ufw(&self) -> bool {
        chain(&self.rules, b"ufw-user-forward").is_some()
    }
}

/// The rules from the offset `first` on, with their offsets.
fn entries(rules: &[u8], first: usize) -> impl Iterator<Item = (usize, &[u8])> {
    let entry = |at: usize| {
        let size = usize::from(u16::from_ne_bytes(*rules.get(at + ENTRY_NEXT..)?.first_chunk()?));
        Some((at, rules.get(at..at + size).filter(|_| size >= ENTRY + TARGET)?))
    };
    std::iter::successors(entry(first), move |(at, rule)| entry(at + rule.len()))
}

/// The name of the first match of `rule`, or else that of its target.
fn action(rule: &[u8]) -> &[u8] {
    text(&rule[ENTRY + 2..])
}

/// The verdict of a rule without matches. That of a jump is the offset of the next rule.
fn verdict(rule: &[u8]) -> Option<u32> {
    number(rule, ENTRY + TARGET).filter(|_| action(rule).is_empty())
}

/// Whether `rule` drops or accepts all packets; `None` if some packets go on.
fn drops_all(rule: &[u8]) -> Option<bool> {
    let drops = action(rule) == b"REJECT" || verdict(rule) == Some(DROP);
    let is_final = drops || verdict(rule) == Some(ACCEPT);
    (is_final && rule[..CONDITIONS].iter().all(|byte| *byte == 0)).then_some(drops)
}

/// The offset of the first rule of a chain. It follows a target `ERROR` that has the chain's name.
fn chain(rules: &[u8], name: &[u8]) -> Option<usize> {
    let is_head = |rule: &[u8]| action(rule) == b"ERROR" && text(&rule[ENTRY + TARGET..]) == name;
    entries(rules, 0).find(|(_, rule)| is_head(rule)).map(|(at, head)| at + head.len())
}

/// The output interfaces of the rules that jump to `DOCKER`.
fn bridges(rules: &[u8]) -> Vec<String> {
    let Some(docker) = chain(rules, b"DOCKER") else { return Vec::new() };
    let jumps =
        entries(rules, 0).filter(|(_, rule)| verdict(rule).is_some_and(|to| to as usize == docker));
    let names =
        jumps.map(|(_, rule)| String::from_utf8_lossy(text(&rule[ENTRY_OUT..])).into_owned());
    // The names become part of a command.
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    names.filter(|name| !name.is_empty() && name.chars().all(is_plain)).collect()
}

fn text(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Sends `request` for the table. The kernel answers in the same buffer.
#[expect(unsafe_code, reason = "rustix does not have these options")]
fn ask(socket: &OwnedFd, option: i32, mut request: Vec<u8>) -> Option<Vec<u8>> {
    request[..TABLE.len()].copy_from_slice(TABLE.as_bytes());
    let mut length = libc::socklen_t::try_from(request.len()).ok()?;
    let (socket, buffer) = (socket.as_raw_fd(), request.as_mut_ptr().cast());
    // SAFETY: `request` outlives the call, and the kernel writes at most `length` bytes, which is its size.
    let status =
        unsafe { libc::getsockopt(socket, libc::IPPROTO_IP, option, buffer, &raw mut length) };
    (status == 0).then_some(request)
}
