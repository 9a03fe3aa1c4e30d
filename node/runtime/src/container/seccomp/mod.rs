//! The system call filter of a container.
//!
//! `syscalls.txt` has Docker's list of system calls by name, and `rules` has the rules that depend on arguments.
//! `profile` reads users' profiles. `compile` generates the filter, and the parent module's `kernel` loads it.

mod compile;
mod profile;
mod rules;
mod table;

use std::borrow::Cow;
use std::sync::LazyLock;

use rustix::thread::CapabilitySet;

use super::capabilities::DEFAULT;
use super::spec::{Container, Seccomp};
pub(super) use compile::Instruction;

/// A compiled filter.
pub(super) type Filter = Cow<'static, [Instruction]>;

/// The filter for containers with default settings; `None` if there is no list of system calls for this
/// architecture.
static USUAL: LazyLock<Option<Vec<Instruction>>> = LazyLock::new(|| {
    let arch = table::Arch::OWN?;
    Some(compile::compile(&rules::default(arch, DEFAULT), arch))
});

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
        table::Arch::OWN.ok_or_else(|| {
            format!("there is no list of the system calls of {}", std::env::consts::ARCH)
        })
    };
    let rules = match &spec.seccomp {
        _ if spec.privileged => return Ok(None),
        Seccomp::Unconfined => return Ok(None),
        Seccomp::Default if held == DEFAULT => {
            arch()?;
            return Ok(USUAL.as_deref().map(Cow::Borrowed));
        }
        Seccomp::Default => rules::default(arch()?, held),
        Seccomp::Profile(text) => profile::read(text, arch()?, held)?,
    };
    Ok(Some(Cow::Owned(compile::compile(&rules, arch()?))))
}
