//! Compiles rules into a classic BPF program for seccomp.

use super::rules::{Condition, Rule, Rules, Test, Verdict};
use super::table::Arch;

/// One instruction: `struct sock_filter` from `include/uapi/linux/filter.h`.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::container) struct Instruction {
    code: u16,
    /// Number of instructions to skip if the comparison is true.
    yes: u8,
    /// Number of instructions to skip if the comparison is false.
    no: u8,
    value: u32,
}

/// Loads a word of `struct seccomp_data`.
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
/// Skips as many instructions as its value says.
const JUMP: u16 = 0x05;
const IF_EQUAL: u16 = 0x15;
const IF_GREATER: u16 = 0x25;
const IF_AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;

/// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCH: u32 = 4;
const ARGUMENTS: u32 = 16;

/// The position in a filter of the instruction that refuses the calls of other architectures.
const OTHER_ARCH: usize = 2;

/// System call numbers at or above this value belong to x32, another ABI of x86_64.
const X32: u32 = 0x4000_0000;
/// System calls from this number up exist only on arm (`__ARM_NR_BASE`). They flush caches and set the thread
/// pointer. Every program needs them, although profiles do not list them.
const ARM_OWN: u32 = 0x000F_0000;

/// The filter tests ranges of system call numbers in groups of this size, so that one jump can skip a whole group.
/// A faster filter speeds up the start of a container, because the kernel runs a new filter once for each system
/// call number to cache the calls that are always allowed. Those runs take longer than loading the filter.
const GROUP: usize = 6;

fn instruction(code: u16, value: u32, yes: u8, no: u8) -> Instruction {
    Instruction { code, yes, no, value }
}

fn verdict(verdict: Verdict) -> Instruction {
    let value = match verdict {
        Verdict::Allow => 0x7FFF_0000,
        Verdict::Log => 0x7FFC_0000,
        Verdict::Errno(errno) => 0x0005_0000 | u32::from(errno),
        Verdict::Trap => 0x0003_0000,
        Verdict::KillThread => 0,
        Verdict::KillProcess => 0x8000_0000,
    };
    instruction(RETURN, value, 0, 0)
}

/// Compiles `rules` into a filter.
pub(super) fn compile(rules: &Rules, arch: Arch) -> Vec<Instruction> {
    let newest = rules.by_number.keys().next_back().copied().unwrap_or(u32::MAX);
    let newer = match rules.otherwise {
        Verdict::Errno(_) => Verdict::UNKNOWN,
        other => other,
    };
    let (own, then) = match arch {
        Arch::X86_64 | Arch::Aarch64 | Arch::X86 => (X32, Verdict::REFUSED),
        Arch::Arm => (ARM_OWN, Verdict::Allow),
    };
    let mut program = vec![
        instruction(LOAD, ARCH, 0, 0),
        instruction(IF_EQUAL, arch.audit(), 1, 0),
        verdict(Verdict::REFUSED),
        instruction(LOAD, NUMBER, 0, 0),
        instruction(IF_AT_LEAST, own, 0, 1),
        verdict(then),
        instruction(IF_GREATER, newest, 0, 1),
        verdict(newer),
    ];
    for group in ranges(rules).chunks(GROUP) {
        program.extend(grouped(group));
    }
    for (number, rules) in &rules.by_number {
        if whole(rules).is_none() {
            for rule in rules {
                program.extend(conditional(*number, rule));
            }
        }
    }
    program.push(verdict(rules.otherwise));
    program
}

/// Joins the filters of two architectures. The calls that `first` would refuse for their architecture go to
/// `second`, which refuses all further architectures.
pub(super) fn chain(mut first: Vec<Instruction>, second: Vec<Instruction>) -> Vec<Instruction> {
    let skip = u32::try_from(first.len() - OTHER_ARCH - 1).expect("no filter is that long");
    first[OTHER_ARCH] = instruction(JUMP, skip, 0, 0);
    first.extend(second);
    first
}

/// The code for consecutive ranges. If the system call number is above all these ranges, a single jump skips the
/// code.
fn grouped(ranges: &[(u32, u32, Verdict)]) -> Vec<Instruction> {
    let body = ranges.iter().flat_map(|(from, to, then)| {
        [instruction(IF_AT_LEAST, *from, 0, 2), instruction(IF_GREATER, *to, 1, 0), verdict(*then)]
    });
    let body: Vec<_> = body.collect();
    let [(first, ..), .., (_, last, _)] = ranges else { return body };
    let skip = length(&body);
    let mut program = vec![
        instruction(IF_AT_LEAST, *first, 0, skip + 1),
        instruction(IF_GREATER, *last, skip, 0),
    ];
    program.extend(body);
    program
}

/// The verdict, if it does not depend on the arguments.
fn whole(rules: &[Rule]) -> Option<Verdict> {
    rules.first().filter(|rule| rule.when.is_empty()).map(|rule| rule.then)
}

/// Ranges of numbers with the same verdict, in order.
fn ranges(rules: &Rules) -> Vec<(u32, u32, Verdict)> {
    let mut ranges: Vec<(u32, u32, Verdict)> = Vec::new();
    for (number, rules) in &rules.by_number {
        let Some(then) = whole(rules) else { continue };
        match ranges.last_mut() {
            Some((_, to, same)) if *to + 1 == *number && *same == then => *to = *number,
            _ => ranges.push((*number, *number, then)),
        }
    }
    ranges
}

/// The code for one conditional rule. The code ends by reloading the system call number.
fn conditional(number: u32, rule: &Rule) -> Vec<Instruction> {
    let mut body = vec![verdict(rule.then)];
    // Generate the conditions from last to first, so that each jump's distance to the end of the rule is known.
    for condition in rule.when.iter().rev() {
        let mut test = test(condition, length(&body));
        test.append(&mut body);
        body = test;
    }
    body.push(instruction(LOAD, NUMBER, 0, 0));
    let mut program = vec![instruction(IF_EQUAL, number, 0, length(&body))];
    program.append(&mut body);
    program
}

fn length(program: &[Instruction]) -> u8 {
    u8::try_from(program.len()).expect(
        "a jump skips at most six tests of seven instructions each, or a group of 18 instructions",
    )
}

/// Generates the code for one condition. If the condition holds, the filter continues right after this code.
/// Otherwise the filter skips the next `skip` instructions.
fn test(condition: &Condition, skip: u8) -> Vec<Instruction> {
    let Condition { argument, test, value, is_int } = *condition;
    let at = ARGUMENTS + 8 * u32::from(argument);
    // All supported architectures are little-endian, so the low half comes first.
    let (low, high) = ((value & 0xFFFF_FFFF) as u32, (value >> 32) as u32);
    let load_low = instruction(LOAD, at, 0, 0);
    let load_high = instruction(LOAD, at + 4, 0, 0);
    let (code, holds) = match test {
        Test::Equal | Test::Masked(_) => (IF_EQUAL, true),
        Test::NotEqual => (IF_EQUAL, false),
        Test::Greater => (IF_GREATER, true),
        Test::AtMost => (IF_GREATER, false),
        Test::AtLeast => (IF_AT_LEAST, true),
        Test::Less => (IF_AT_LEAST, false),
    };
    let last =
        if holds { instruction(code, low, 0, skip) } else { instruction(code, low, skip, 0) };
    let mask = match test {
        Test::Masked(mask) => mask,
        _ => u64::MAX,
    };
    let mask_low = instruction(AND, (mask & 0xFFFF_FFFF) as u32, 0, 0);
    let mask_high = instruction(AND, (mask >> 32) as u32, 0, 0);
    if is_int {
        return vec![load_low, mask_low, last];
    }
    // If the high halves differ, the result is known: skip the low half, its mask and the last test.
    let (hold, fail) = (3, 3 + skip);
    let decided = |by_greater: bool| if by_greater == holds { hold } else { fail };
    let mut program = vec![load_high, mask_high];
    match code {
        IF_EQUAL => program.push(instruction(IF_EQUAL, high, 0, decided(false))),
        _ => program.extend([
            instruction(IF_GREATER, high, decided(true) + 1, 0),
            instruction(IF_EQUAL, high, 0, decided(false)),
        ]),
    }
    program.extend([load_low, mask_low, last]);
    program
}

#[cfg(test)]
mod tests {
    use rustix::thread::CapabilitySet;

    use super::super::rules;
    use super::*;
    use crate::container::capabilities;

    /// Executes a filter as the kernel does.
    fn run(program: &[Instruction], arch: Arch, number: u32, arguments: [u64; 6]) -> u32 {
        let (mut at, mut word) = (0, 0);
        loop {
            let Instruction { code, yes, no, value } = program[at];
            at += 1;
            let mut jump = |holds: bool| at += usize::from(if holds { yes } else { no });
            match code {
                LOAD if value == NUMBER => word = number,
                LOAD if value == ARCH => word = arch.audit(),
                LOAD => {
                    let place = (value - ARGUMENTS) as usize;
                    word = (arguments[place / 8] >> (place % 8 * 8) & 0xFFFF_FFFF) as u32;
                }
                AND => word &= value,
                JUMP => at += value as usize,
                IF_EQUAL => jump(word == value),
                IF_GREATER => jump(word > value),
                IF_AT_LEAST => jump(word >= value),
                RETURN => return value,
                _ => unreachable!("{code:x}"),
            }
        }
    }

    const ALLOWED: u32 = 0x7FFF_0000;
    const EPERM: u32 = 0x0005_0001;
    const ENOSYS: u32 = 0x0005_0026;

    /// Lists the system call numbers for each verdict, with all arguments set to 0.
    fn summary(arch: Arch, held: CapabilitySet) -> String {
        let program = compile(&rules::default(arch, held), arch);
        let answer = |number: u32| run(&program, arch, number, [0; 6]);
        let mut text = format!("{arch:?}, {} instructions\n", program.len());
        let mut from = 0;
        for number in 0..500 {
            if answer(number) != answer(number + 1) {
                let name = match answer(number) {
                    ALLOWED => "allowed",
                    EPERM => "EPERM",
                    ENOSYS => "ENOSYS",
                    other => unreachable!("{other:x}"),
                };
                text += &format!("{from}-{number} {name}\n");
                from = number + 1;
            }
        }
        text + &format!("{from}- ENOSYS\n")
    }

    #[test]
    fn the_default_filter_is_the_golden_one_on_each_architecture() {
        let held = capabilities::DEFAULT;
        let all = [Arch::X86_64, Arch::Aarch64, Arch::Arm].map(|arch| summary(arch, held)).concat();
        assert_eq!(all, include_str!("default.golden"), "the new summary is:\n{all}");
    }

    #[test]
    fn dangerous_arguments_of_allowed_calls_are_refused() {
        let check = |held, number, first: u64, expect| {
            let program = compile(&rules::default(Arch::X86_64, held), Arch::X86_64);
            let answer = run(&program, Arch::X86_64, number, [first, 0, 0, 0, 0, 0]);
            assert_eq!(answer, expect, "{number} {first:x}");
        };
        let (clone, socket, personality, bpf) = (56, 41, 135, 321);
        let admin = capabilities::DEFAULT | CapabilitySet::SYS_ADMIN;
        check(capabilities::DEFAULT, clone, 0x11, ALLOWED);
        check(capabilities::DEFAULT, clone, 0x1000_0011, EPERM);
        check(admin, clone, 0x1000_0011, ALLOWED);
        check(admin, bpf, 0, ALLOWED);
        check(capabilities::DEFAULT, bpf, 0, EPERM);
        check(capabilities::DEFAULT, socket, 2, ALLOWED);
        check(capabilities::DEFAULT, socket, 40, EPERM);
        // The kernel ignores the high half, so the filter must do the same.
        check(capabilities::DEFAULT, socket, 1 << 32 | 38, EPERM);
        check(capabilities::DEFAULT, personality, 0x8, ALLOWED);
        check(capabilities::DEFAULT, personality, 0x40_0000, EPERM);
        check(admin, X32 + 1, 0, EPERM);
    }

    fn of_default(arch: Arch) -> Vec<Instruction> {
        super::super::default(arch, capabilities::DEFAULT)
    }

    #[test]
    fn programs_of_32_bits_have_the_same_restrictions() {
        let program = of_default(Arch::X86_64);
        let check = |number, first: u64, expect| {
            let answer = run(&program, Arch::X86, number, [first, 0, 0, 0, 0, 0]);
            assert_eq!(answer, expect, "{number} {first:x}");
        };
        let (exit, mount, socketcall, ipc, clone, unshare, socket) =
            (1, 21, 102, 117, 120, 310, 359);
        check(exit, 0, ALLOWED);
        check(mount, 0, EPERM);
        check(unshare, 0, EPERM);
        check(clone, 0x11, ALLOWED);
        check(clone, 0x1000_0011, EPERM);
        check(socket, 2, ALLOWED);
        check(socket, 1 << 32 | 38, EPERM);
        check(socketcall, 1, ENOSYS);
        check(socketcall, 1 << 32 | 1, ENOSYS);
        check(socketcall, 3, ALLOWED);
        check(ipc, 23, ALLOWED);
        assert_eq!(run(&program, Arch::X86_64, 0, [0; 6]), ALLOWED);
        assert_eq!(run(&program, Arch::X86_64, X32 + 1, [0; 6]), EPERM);
        assert_eq!(run(&program, Arch::Arm, exit, [0; 6]), EPERM);
        let program = of_default(Arch::Aarch64);
        let answers = [exit, mount].map(|number| run(&program, Arch::Arm, number, [0; 6]));
        assert_eq!(answers, [ALLOWED, EPERM]);
    }

    #[test]
    fn a_profile_applies_to_32_bit_programs_if_it_lists_their_architecture() {
        let answers = |list: &str| {
            let text = format!(
                r#"{{"defaultAction": "SCMP_ACT_ALLOW", {list}, "syscalls": [
                    {{"names": ["shmget"], "action": "SCMP_ACT_ERRNO"}},
                    {{"names": ["socket"], "action": "SCMP_ACT_ERRNO",
                      "args": [{{"index": 0, "value": 38, "op": "SCMP_CMP_EQ"}}]}}]}}"#
            );
            let program = super::super::custom(&text, Arch::X86_64, capabilities::DEFAULT).unwrap();
            // `exit`, `socket`, `socket` through `socketcall`, and `shmget` through `ipc` with a version.
            let calls: [(u32, u64); 4] =
                [(1, 0), (359, 1 << 32 | 38), (102, 1), (117, 1 << 16 | 23)];
            calls.map(|(number, first)| run(&program, Arch::X86, number, [first, 0, 0, 0, 0, 0]))
        };
        let listed = [ALLOWED, EPERM, ENOSYS, ENOSYS];
        assert_eq!(answers(r#""architectures": ["SCMP_ARCH_X86"]"#), listed);
        let map = r#""archMap": [{"architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86"]}]"#;
        assert_eq!(answers(map), listed);
        assert_eq!(answers(r#""architectures": null"#), [EPERM; 4]);
    }

    #[test]
    fn arm_flushes_its_caches_and_sets_its_thread_pointer() {
        let program = compile(&rules::default(Arch::Arm, capabilities::DEFAULT), Arch::Arm);
        let answer = |number| run(&program, Arch::Arm, number, [0; 6]);
        assert_eq!([ARM_OWN + 2, ARM_OWN + 5].map(answer), [ALLOWED; 2]);
        assert_eq!(answer(470), ENOSYS);
    }

    #[test]
    fn all_64_bits_of_an_argument_are_compared() {
        let big = 5 << 32 | 7;
        let near = [big - (1 << 32), big - 1, big, big + 1, big + (1 << 32)];
        let check = |test, expect: [bool; 5]| {
            let when = vec![Condition { argument: 2, test, value: big, is_int: false }];
            let rules = Rules {
                by_number: [(9, vec![Rule { when, then: Verdict::Allow }])].into(),
                otherwise: Verdict::REFUSED,
            };
            let program = compile(&rules, Arch::X86_64);
            let found = near.map(|it| run(&program, Arch::X86_64, 9, [0, 0, it, 0, 0, 0]));
            assert_eq!(found.map(|answer| answer == ALLOWED), expect, "{test:?}");
        };
        check(Test::Equal, [false, false, true, false, false]);
        check(Test::NotEqual, [true, true, false, true, true]);
        check(Test::Greater, [false, false, false, true, true]);
        check(Test::AtLeast, [false, false, true, true, true]);
        check(Test::Less, [true, true, false, false, false]);
        check(Test::AtMost, [true, true, true, false, false]);
        check(Test::Masked(!(2 << 32)), [false, false, true, false, false]);
    }
}
