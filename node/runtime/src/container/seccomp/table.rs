//! The system calls of each architecture by name.

use std::str::FromStr;

/// Names, numbers, and default permissions.
const TABLE: &str = include_str!("syscalls.txt");

/// An architecture that supports containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arch {
    X86_64,
    Aarch64,
    /// 32-bit Arm with hardware floating point (EABI).
    Arm,
    /// 32-bit x86. It occurs only as the second architecture of x86_64.
    X86,
}

impl Arch {
    /// The architecture of this binary.
    pub(super) const OWN: Option<Self> = if cfg!(target_arch = "x86_64") {
        Some(Self::X86_64)
    } else if cfg!(target_arch = "aarch64") {
        Some(Self::Aarch64)
    } else if cfg!(target_arch = "arm") {
        Some(Self::Arm)
    } else {
        None
    };

    /// The architecture of the 32-bit programs that a kernel of this architecture can run too.
    pub(super) fn second(self) -> Option<Self> {
        match self {
            Self::X86_64 => Some(Self::X86),
            Self::Aarch64 => Some(Self::Arm),
            Self::Arm | Self::X86 => None,
        }
    }

    /// The architecture's name in the lists `architectures` and `archMap` of seccomp profiles.
    pub(super) fn token(self) -> &'static str {
        match self {
            Self::X86_64 => "SCMP_ARCH_X86_64",
            Self::Aarch64 => "SCMP_ARCH_AARCH64",
            Self::Arm => "SCMP_ARCH_ARM",
            Self::X86 => "SCMP_ARCH_X86",
        }
    }

    /// The kernel's identifier (`AUDIT_ARCH_*`).
    pub(super) fn audit(self) -> u32 {
        match self {
            Self::X86_64 => 0xC000_003E,
            Self::Aarch64 => 0xC000_00B7,
            Self::Arm => 0x4000_0028,
            Self::X86 => 0x4000_0003,
        }
    }

    /// The architecture's name in seccomp profiles.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
            Self::Arm => "arm",
            Self::X86 => "x86",
        }
    }
}

/// One system call.
#[derive(Debug, Clone, Copy)]
pub(super) struct Syscall {
    pub(super) name: &'static str,
    pub(super) number: u32,
    /// The default permission from the table.
    pub(super) rule: &'static str,
}

/// All system calls of an architecture.
pub(super) fn syscalls(arch: Arch) -> impl Iterator<Item = Syscall> {
    TABLE.lines().filter(|line| !line.starts_with('#')).filter_map(move |line| {
        let mut fields = line.splitn(6, ' ');
        let name = fields.next()?;
        let numbers = [fields.next()?, fields.next()?, fields.next()?, fields.next()?];
        let number = match arch {
            Arch::X86_64 => numbers[0],
            Arch::Aarch64 => numbers[1],
            Arch::Arm => numbers[2],
            Arch::X86 => numbers[3],
        };
        Some(Syscall { name, number: u32::from_str(number).ok()?, rule: fields.next()? })
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use swarm_testing::Need;

    use super::*;

    /// Calls from this number up have the same number on all architectures.
    const COMMON: u32 = 424;
    /// Only 32-bit architectures have these calls, which take 64-bit time values.
    const WIDE_TIMES: std::ops::Range<u32> = 403..COMMON;

    fn table(arch: Arch) -> BTreeMap<&'static str, u32> {
        syscalls(arch).map(|call| (call.name, call.number)).collect()
    }

    /// The numbers that a header of the kernel defines, by name.
    fn read(header: &str) -> Option<BTreeMap<String, u32>> {
        let text = fs::read_to_string(header).ok()?;
        let one = |line: &str| {
            let (name, value) = line.strip_prefix("#define __NR")?.split_once([' ', '\t'])?;
            // The prefix `__NR3264_` marks a number that stands for different calls in 32-bit and 64-bit programs.
            // On arm, the numbers are offsets from `__NR_SYSCALL_BASE`, which is 0.
            let name = name.trim_start_matches("3264").strip_prefix('_')?;
            let value = value.trim().trim_start_matches("(__NR_SYSCALL_BASE");
            let value = value.trim_start_matches([' ', '+']).trim_end_matches(')');
            Some((name.to_owned(), value.parse().ok()?))
        };
        let defined: BTreeMap<_, _> = text.lines().filter_map(one).collect();
        assert!(defined.len() > 250, "{header}: {defined:?}");
        Some(defined)
    }

    const X86_64_HEADER: &str = "/usr/include/x86_64-linux-gnu/asm/unistd_64.h";
    const AARCH64_HEADER: &str = "/usr/aarch64-linux-gnu/include/asm-generic/unistd.h";
    const ARM_HEADER: &str = "/usr/arm-linux-gnueabihf/include/asm/unistd-eabi.h";
    const X86_HEADER: &str = "/usr/include/x86_64-linux-gnu/asm/unistd_32.h";
    const HEADERS: Need = Need::All(&[
        Need::File(X86_64_HEADER),
        Need::File(AARCH64_HEADER),
        Need::File(ARM_HEADER),
        Need::File(X86_HEADER),
    ]);

    #[test(needs(X86_64, HEADERS))]
    fn names_and_numbers_are_those_of_the_kernel() {
        let headers = [
            (Arch::X86_64, X86_64_HEADER),
            (Arch::Aarch64, AARCH64_HEADER),
            (Arch::Arm, ARM_HEADER),
            (Arch::X86, X86_HEADER),
        ];
        for (arch, header) in headers {
            let theirs = read(header).unwrap();
            let ours = table(arch);
            for (name, number) in &theirs {
                // The table may list a call under another name than the header does. The generic header, which
                // aarch64 uses, also defines numbers that are not calls on aarch64, such as the total count of
                // calls.
                let is_there = ours.get(&**name).is_some_and(|it| it == number)
                    || !ours.contains_key(&**name) && ours.values().any(|it| it == number);
                let is_foreign = arch == Arch::Aarch64
                    && (WIDE_TIMES.contains(number)
                        || ["arch_specific_syscall", "syscalls"].contains(&&**name));
                assert!(is_there || is_foreign, "{arch:?}: {name} is {number}");
            }
            let newest = theirs.values().max().copied().unwrap_or_default();
            for (name, number) in ours {
                let is_known = theirs.get(name).is_none_or(|it| *it == number);
                // `uretprobe` was added late, with a number that had been unused.
                let is_there = theirs.values().any(|it| *it == number) || name == "uretprobe";
                assert!(is_known && (is_there || number > newest), "{arch:?}: {name} {number}");
            }
        }
    }

    #[test]
    fn new_calls_have_one_number_everywhere() {
        let (x86_64, arm) = (table(Arch::X86_64), table(Arch::Arm));
        for (name, number) in table(Arch::Aarch64) {
            if number >= COMMON {
                assert_eq!(x86_64.get(name), Some(&number), "{name}");
                assert!(arm.get(name).is_none_or(|it| *it == number), "{name}");
            }
        }
    }
}
