//! The rules of a seccomp filter, grouped by system call number. The default rules are Docker's.

use std::collections::BTreeMap;

use rustix::thread::CapabilitySet;

use super::table::{Arch, Syscall, syscalls};
use crate::container::capabilities;

/// `clone` flags that create namespaces.
const NEW_NAMESPACES: u64 = 0x7E02_0000;
/// Address families that containers do not need, and that have had kernel vulnerabilities.
const REFUSED_FAMILIES: [i32; 2] = [libc::AF_ALG, libc::AF_VSOCK];
/// Allowed arguments of `personality`: Linux, 32-bit addresses, an old `uname`, the last two combined, and the
/// value that queries the current personality.
const PERSONALITIES: [u64; 5] = [0, 0x8, 0x2_0000, 0x2_0008, 0xFFFF_FFFF];

/// The decision about a system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Allow,
    Errno(u16),
    KillProcess,
    KillThread,
    Trap,
    Log,
}

impl Verdict {
    pub(super) const REFUSED: Self = Self::errno(libc::EPERM);
    pub(super) const UNKNOWN: Self = Self::errno(libc::ENOSYS);

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "errnos are small")]
    const fn errno(number: i32) -> Self {
        Self::Errno(number as u16)
    }
}

/// A test of an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    Equal,
    NotEqual,
    Greater,
    AtLeast,
    Less,
    AtMost,
    /// The argument, combined with this mask by bitwise AND, equals the condition's value.
    Masked(u64),
}

/// A condition for one argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Condition {
    /// The argument's position, from 0.
    pub(super) argument: u8,
    pub(super) test: Test,
    pub(super) value: u64,
    /// Whether the kernel uses only the low 32 bits of the argument.
    pub(super) is_int: bool,
}

/// A verdict that applies if all conditions hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) when: Vec<Condition>,
    pub(super) then: Verdict,
}

/// A whole filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rules {
    /// The rules for each system call number. The first matching rule applies.
    pub(super) by_number: BTreeMap<u32, Vec<Rule>>,
    /// The verdict for all other calls. If the verdict is a refusal, calls that are newer than all known calls
    /// report "not implemented" instead, so that programs fall back to older calls.
    pub(super) otherwise: Verdict,
}

/// The default rules for a program with these capabilities.
pub(super) fn default(arch: Arch, held: CapabilitySet) -> Rules {
    let rules = syscalls(arch).filter_map(|call| Some((call.number, of(&call, held)?)));
    Rules { by_number: rules.collect(), otherwise: Verdict::REFUSED }
}

fn of(call: &Syscall, held: CapabilitySet) -> Option<Vec<Rule>> {
    let always = |then| Some(vec![Rule { when: Vec::new(), then }]);
    let first = |test, value| Condition { argument: 0, test, value, is_int: true };
    let allow = |when| Rule { when, then: Verdict::Allow };
    match call.rule {
        "all" => always(Verdict::Allow),
        "nobody" => None,
        "some" => match call.name {
            "clone" | "clone3" if held.contains(CapabilitySet::SYS_ADMIN) => always(Verdict::Allow),
            "clone" => Some(vec![allow(vec![first(Test::Masked(NEW_NAMESPACES), 0)])]),
            // The flags of `clone3` are in memory, where a filter cannot read them. C libraries fall back to
            // `clone` if `clone3` reports "not implemented".
            "clone3" => always(Verdict::UNKNOWN),
            "socket" => {
                let other = |family: i32| first(Test::NotEqual, family.unsigned_abs().into());
                Some(vec![allow(REFUSED_FAMILIES.map(other).to_vec())])
            }
            "personality" => {
                Some(PERSONALITIES.map(|it| allow(vec![first(Test::Equal, it)])).to_vec())
            }
            _unknown => None,
        },
        names => {
            let mut names = names.split(' ').filter_map(capabilities::by_name);
            if names.any(|one| held.contains(one)) { always(Verdict::Allow) } else { None }
        }
    }
}
