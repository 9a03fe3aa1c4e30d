//! The system call filter of a container.
//!
//! `syscalls.txt` has Docker's list of system calls by name, and `rules` has the rules that depend on arguments.
//! `profile` reads users' profiles. `compile` generates the filter, and the parent module's `kernel` loads it.

mod compile;
mod multiplexers;
mod profile;
mod rules;
mod sandbox;
mod table;

use std::borrow::Cow;
use std::sync::LazyLock;

use rustix::thread::CapabilitySet;

use self::rules::Rules;
use self::table::Arch;
use super::capabilities::DEFAULT;
use super::spec::{Container, Seccomp};
pub(super) use compile::Instruction;

/// A compiled filter.
pub(super) type Filter = Cow<'static, [Instruction]>;

/// The filter for containers with default settings; `None` if there is no list of system calls for this
/// architecture.
static USUAL: LazyLock<Option<Vec<Instruction>>> =
    LazyLock::new(|| Arch::OWN.map(|arch| default(arch, DEFAULT)));

/// Compiles the filter for default settings in advance, so that later forks of this process do not have to.
pub(crate) fn compile_usual() {
    LazyLock::force(&USUAL);
}

/// The filter for a container with these capabilities. `None` if the container runs without a filter.
///
/// # Errors
/// The error in a profile.
pub(super) fn filter(spec: &Container, held: CapabilitySet) -> Result<Option<Filter>, String> {
    let arch = || {
        Arch::OWN.ok_or_else(|| {
            format!("there is no list of the system calls of {}", std::env::consts::ARCH)
        })
    };
    let program = match &spec.seccomp {
        _ if spec.privileged => return Ok(None),
        Seccomp::Unconfined => return Ok(None),
        Seccomp::Default if held == DEFAULT => {
            arch()?;
            return Ok(USUAL.as_deref().map(Cow::Borrowed));
        }
        Seccomp::Default => default(arch()?, held),
        Seccomp::Profile(text) => custom(text, arch()?, held)?,
    };
    Ok(Some(Cow::Owned(program)))
}

/// The default filter for a machine of the architecture `arch`.
fn default(arch: Arch, held: CapabilitySet) -> Vec<Instruction> {
    let second = arch.second().map(|second| rules::default(second, held));
    combine(arch, &rules::default(arch, held), second)
}

/// The filter for the profile `text`.
fn custom(text: &str, arch: Arch, held: CapabilitySet) -> Result<Vec<Instruction>, String> {
    let (own, second) = profile::read(text, arch, held)?;
    Ok(combine(arch, &own, second))
}

/// Compiles the rules for 64-bit and 32-bit programs into one filter. Without `second`, all calls of the second
/// architecture are refused.
fn combine(arch: Arch, own: &Rules, second: Option<Rules>) -> Vec<Instruction> {
    let first = compile::compile(own, arch);
    let Some((other, mut rules)) = arch.second().zip(second) else { return first };
    if other == Arch::X86 {
        multiplexers::restrict(&mut rules, own);
    }
    compile::chain(first, compile::compile(&rules, other))
}

/// The additional filter that refuses set-user-ID and set-group-ID modes; `None` on an unknown architecture.
pub(super) fn without_set_id(allows_openat2: bool) -> Option<Vec<Instruction>> {
    additional(|arch| sandbox::set_id(arch, allows_openat2))
}

/// The additional filter that limits `fallocate`.
pub(super) fn with_allocation_max(most: u64) -> Option<Vec<Instruction>> {
    additional(|arch| sandbox::allocation(arch, most))
}

fn additional(rules: impl Fn(Arch) -> Rules) -> Option<Vec<Instruction>> {
    let of = |arch| compile::compile(&rules(arch), arch);
    let own = Arch::OWN?;
    Some(own.second().map(of).into_iter().fold(of(own), compile::chain))
}
