//! Keeps `socketcall` and `ipc` of 32-bit x86 from being a way around a filter.
//!
//! Each of the two stands for many system calls, and its first argument selects one. A filter cannot read the
//! other arguments of `socketcall`, which are in memory. Even a 64-bit program can make these calls.

use std::collections::BTreeMap;

use swarm_model::ordering::IntoMap as _;

use super::rules::{Condition, Rule, Rules, Test, Verdict};
use super::table::{Arch, syscalls};

/// The operations of `socketcall` (`include/uapi/linux/net.h`), each with the equivalent call of x86_64.
const SOCKETCALL: &[(u64, &str)] = &[
    (1, "socket"),
    (2, "bind"),
    (3, "connect"),
    (4, "listen"),
    (5, "accept"),
    (6, "getsockname"),
    (7, "getpeername"),
    (8, "socketpair"),
    (9, "sendto"),
    (10, "recvfrom"),
    (11, "sendto"),
    (12, "recvfrom"),
    (13, "shutdown"),
    (14, "setsockopt"),
    (15, "getsockopt"),
    (16, "sendmsg"),
    (17, "recvmsg"),
    (18, "accept4"),
    (19, "recvmmsg"),
    (20, "sendmmsg"),
];
/// The same for `ipc` (`include/uapi/linux/ipc.h`).
const IPC: &[(u64, &str)] = &[
    (1, "semop"),
    (2, "semget"),
    (3, "semctl"),
    (4, "semtimedop"),
    (11, "msgsnd"),
    (12, "msgrcv"),
    (13, "msgget"),
    (14, "msgctl"),
    (21, "shmat"),
    (22, "shmdt"),
    (23, "shmget"),
    (24, "shmctl"),
];
/// The numbers of the two calls on x86, and their operations.
const MULTIPLEXERS: [(u32, &[(u64, &str)]); 2] = [(102, SOCKETCALL), (117, IPC)];
/// The bits of the first argument that select the operation. For `ipc`, the higher bits hold a version.
const OPERATION: u64 = 0xFFFF;

/// Changes the rules of `x86`, so that an operation reports "not implemented" unless the rules of `x86_64` allow
/// the equivalent call with any arguments.
pub(super) fn restrict(x86: &mut Rules, x86_64: &Rules) {
    let numbers: BTreeMap<&str, u32> =
        syscalls(Arch::X86_64).map(|call| (call.name, call.number)).into_map();
    for (multiplexer, operations) in MULTIPLEXERS {
        for &(value, name) in operations {
            if numbers.get(name).is_some_and(|number| is_always_allowed(x86_64, *number)) {
                continue;
            }
            let test = Test::Masked(OPERATION);
            let when = vec![Condition { argument: 0, test, value, is_int: true }];
            let rules = x86.by_number.entry(multiplexer).or_default();
            rules.insert(0, Rule { when, then: Verdict::UNKNOWN });
        }
    }
}

fn is_always_allowed(rules: &Rules, number: u32) -> bool {
    let allows = |verdict: Verdict| matches!(verdict, Verdict::Allow | Verdict::Log);
    match rules.by_number.get(&number).and_then(|all| all.first()) {
        Some(first) => first.when.is_empty() && allows(first.then),
        None => allows(rules.otherwise),
    }
}
