//! The isolation of a program in a container: its capabilities, user and system call filter. The same isolation
//! applies to `exec` and probes.

use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use rustix::thread::{
    self, CapabilitySet, CapabilitySets, capabilities, clear_ambient_capability_set,
    remove_capability_from_bounding_set, set_capabilities, set_no_new_privs,
};

use super::seccomp::{self, Filter};
use super::setup_error::{Of as _, Part, Result};
use super::spec::{Container, Seccomp};
use super::{capabilities as kept, kernel, limits};

/// The user of a program.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Who<'a> {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) groups: &'a [u32],
}

/// Hides this process from the programs in the container until this process executes a program itself. The process
/// must be hidden because its descriptors belong to the host.
pub(crate) fn hide() {
    // This call succeeds on every kernel.
    set_dumpable_behavior(DumpableBehavior::NotDumpable).ok();
}

/// The system call filter, which is loaded just before the program is executed.
#[derive(Debug)]
#[must_use = "the seccomp filter is not loaded yet"]
pub(crate) struct PendingFilter(Option<Filter>);

impl PendingFilter {
    /// Loads the filter.
    pub(crate) fn load(self) -> Result {
        self.0.map_or(Ok(()), |filter| kernel::load_filter(&filter).of(Part::Walls))
    }

    /// Loads the filter now if the container uses the default seccomp profile. Any other filter is returned
    /// without being loaded, because a user's profile may forbid the fork that this process is about to make.
    pub(crate) fn load_before_fork(self, spec: &Container) -> Result<Self> {
        if spec.seccomp == Seccomp::Default {
            self.load()?;
            return Ok(Self(None));
        }
        Ok(self)
    }
}

/// Drops all privileges except those that the container's programs may have, and changes the user to `who`.
pub(crate) fn drop_privileges(
    spec: &Container,
    has_device_rules: bool,
    who: Who<'_>,
) -> Result<PendingFilter> {
    let invalid = |_why: String| std::io::ErrorKind::InvalidInput;
    let mut keep = kept::of(spec).map_err(invalid).of(Part::Walls)?;
    if !has_device_rules {
        // Without rules that restrict access to devices, a program that can create device nodes could open any
        // disk.
        keep.remove(CapabilitySet::MKNOD);
    }
    let mut withheld = CapabilitySet::empty();
    withheld.set(CapabilitySet::NET_RAW | CapabilitySet::MKNOD, spec.sandbox.tenant.is_some());
    withheld.set(CapabilitySet::SETFCAP, spec.sandbox.refuses_set_id);
    let mut bounding = keep.difference(withheld);
    if spec.sandbox.first_id.is_some() {
        // The kernel refuses to execute a `ping` whose file capability is outside of the bounding set. In a user
        // namespace, the capability has no effect, because the network belongs to the host.
        bounding |= keep & CapabilitySet::NET_RAW;
    }

    let no_new_privileges = spec.no_new_privileges || spec.sandbox.refuses_set_id;
    // Otherwise root gains the bounding set at its `exec`, and the kernel then closes its files in `/proc`.
    keep = if no_new_privileges { keep.difference(withheld) } else { bounding };
    let filter = seccomp::filter(spec, keep).map_err(invalid).of(Part::Walls)?;
    kernel::leave_keyring();
    limits::set_ulimits(&spec.ulimits)?;
    let own = capabilities(None).of(Part::Walls)?.permitted;
    for one in kept::all().difference(bounding).iter() {
        match remove_capability_from_bounding_set(one) {
            // The capability is newer than this kernel.
            Err(rustix::io::Errno::INVAL) => {}
            removed => removed.of(Part::Walls)?,
        }
    }
    clear_ambient_capability_set().of(Part::Walls)?;
    if let Some(filter) = spec.sandbox.allocation_max.and_then(seccomp::with_allocation_max) {
        kernel::load_filter(&filter).of(Part::Walls)?;
    }
    let mut last = PendingFilter(filter);
    if !no_new_privileges {
        // Load the filter now. Without `no_new_privs`, loading needs a capability that is dropped next.
        last.load()?;
        last = PendingFilter(None);
    }
    let groups: Vec<_> = who.groups.iter().map(|gid| thread::Gid::from_raw(*gid)).collect();
    thread::set_thread_groups(&groups).of(Part::Walls)?;
    thread::set_thread_gid(thread::Gid::from_raw(who.gid)).of(Part::Walls)?;
    thread::set_thread_uid(thread::Uid::from_raw(who.uid)).of(Part::Walls)?;
    let held = if who.uid == 0 { keep & own } else { CapabilitySet::empty() };
    hold(held).of(Part::Walls)?;
    if no_new_privileges {
        set_no_new_privs(true).of(Part::Walls)?;
    }
    Ok(last)
}

fn hold(held: CapabilitySet) -> rustix::io::Result<()> {
    let inheritable = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: held, permitted: held, inheritable })
}

/// Drops all privileges. Used by a process that only waits inside a container.
pub(crate) fn drop_all_privileges(spec: &Container) -> Result {
    kernel::leave_keyring();
    set_no_new_privs(true).of(Part::Walls)?;
    hold(CapabilitySet::empty()).of(Part::Walls)?;
    let strict = Container { seccomp: Seccomp::Default, ..spec.clone() };
    let filter = seccomp::filter(&strict, CapabilitySet::empty());
    PendingFilter(filter.ok().flatten()).load()
}

/// Loads the filter of [`Sandbox::refuses_set_id`](crate::Sandbox), if the container needs it. `is_own_code` says
/// that this process will execute no program.
pub(crate) fn refuse_set_id(spec: &Container, is_own_code: bool) -> Result {
    if !spec.sandbox.refuses_set_id {
        return Ok(());
    }
    let filter = seccomp::without_set_id(is_own_code).ok_or(std::io::ErrorKind::Unsupported);
    kernel::load_filter(&filter.of(Part::Walls)?).of(Part::Walls)
}
