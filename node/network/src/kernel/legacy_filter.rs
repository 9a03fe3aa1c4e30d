//! Reads the IPv4 table `filter` of iptables-legacy, which nftables does not show. Only its policy is evaluated.
//!
//! The layouts are those of `include/uapi/linux/netfilter_ipv4/ip_tables.h`.

use std::os::fd::{AsRawFd as _, OwnedFd};

use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};

const TABLE: &str = "filter";
const GET_INFO: i32 = 64;
const GET_ENTRIES: i32 = 65;
/// The length of a table's name, with which each request begins.
const NAME: usize = 32;
/// The size of `ipt_getinfo`, and the offsets of its fields `underflow[NF_INET_FORWARD]` and `size`.
const INFO: usize = 84;
const INFO_POLICY: usize = 64;
const INFO_SIZE: usize = 80;
/// The offset of the rules in `ipt_get_entries`.
const RULES: usize = (NAME + 4).next_multiple_of(align_of::<u64>());
/// The offset of the verdict in a rule without matches: after `ipt_entry` and `xt_entry_target`.
const VERDICT: usize = 112 + 32;
/// `-NF_DROP - 1`.
const DROP: u32 = u32::MAX;

/// The table in the calling thread's namespace.
#[derive(Debug)]
pub(crate) struct LegacyFilter {
    /// Whether the chain `FORWARD` has the policy `DROP`.
    pub(crate) drops: bool,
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
        Some(Self { drops: number(&rules, policy as usize + VERDICT)? == DROP, rules })
    }

    /// Whether a chain, or an interface in a rule, has this name.
    pub(crate) fn names(&self, name: &str) -> bool {
        self.rules.split(|byte| *byte == 0).any(|text| text.ends_with(name.as_bytes()))
    }

    /// Whether ufw is enabled, and keeps its rules in this table.
    pub(crate) fn has_ufw(&self) -> bool {
        self.names("ufw-user-forward")
    }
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
