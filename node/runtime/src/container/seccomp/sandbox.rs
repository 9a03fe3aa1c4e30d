//! The rules of the additional filters of a tenant's containers.

use super::rules::{Condition, Rule, Rules, Test, Verdict};
use super::table::{Arch, syscalls};

/// `S_ISUID` and `S_ISGID`.
const MODES: [u64; 2] = [0o4000, 0o2000];
/// `O_CREAT` and `__O_TMPFILE`. Without them, the mode of `open` is ignored and may have any value.
const CREATING: [u64; 2] = [0o100, 0o2000_0000];

/// Refuses set-user-ID and set-group-ID modes.
///
/// A filter cannot read the mode of `openat2`, so only the runtime's own code may keep that call.
pub(super) fn set_id(arch: Arch, allows_openat2: bool) -> Rules {
    let has =
        |argument, bit| Condition { argument, test: Test::Masked(bit), value: bit, is_int: true };
    let refuse = |when| Rule { when, then: Verdict::REFUSED };
    let by_mode = |at| Vec::from(MODES.map(|bit| refuse(vec![has(at, bit)])));
    let by_flags = |at: u8| -> Vec<Rule> {
        let with = |flag| MODES.map(|bit| refuse(vec![has(at, flag), has(at + 1, bit)]));
        CREATING.into_iter().flat_map(with).collect()
    };
    let by_number = syscalls(arch).filter_map(|call| {
        let rules = match call.name {
            "chmod" | "fchmod" | "creat" | "mknod" => by_mode(1),
            "fchmodat" | "fchmodat2" | "mknodat" => by_mode(2),
            "open" => by_flags(1),
            "openat" => by_flags(2),
            "openat2" if allows_openat2 => return None,
            "openat2" | "io_uring_setup" => vec![Rule { when: Vec::new(), then: Verdict::UNKNOWN }],
            _ => return None,
        };
        Some((call.number, rules))
    });
    Rules { by_number: by_number.collect(), otherwise: Verdict::Allow }
}

/// Refuses an `fallocate` of more than `most` bytes as unsupported, so that programs write the bytes instead.
pub(super) fn allocation(arch: Arch, most: u64) -> Rules {
    const EOPNOTSUPP: u16 = 95;
    let above = |argument, value, is_int| Rule {
        when: vec![Condition { argument, test: Test::Greater, value, is_int }],
        then: Verdict::Errno(EOPNOTSUPP),
    };
    let rules = || match arch {
        Arch::X86_64 | Arch::Aarch64 => vec![above(3, most, false)],
        // The length is split into two arguments.
        Arch::X86 | Arch::Arm => {
            vec![above(4, most.min(u32::MAX.into()), true), above(5, most >> 32, true)]
        }
    };
    let calls = syscalls(arch).filter(|call| call.name == "fallocate");
    Rules {
        by_number: calls.map(|call| (call.number, rules())).collect(),
        otherwise: Verdict::Allow,
    }
}
