//! The capabilities of a container. The module `privileges` applies them to a process.

use rustix::thread::CapabilitySet;

use super::spec::{Capabilities, Container};

/// The default capabilities of containers: Docker's fourteen.
pub(crate) const DEFAULT: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SETPCAP)
    .union(CapabilitySet::NET_BIND_SERVICE)
    .union(CapabilitySet::NET_RAW)
    .union(CapabilitySet::SYS_CHROOT)
    .union(CapabilitySet::MKNOD)
    .union(CapabilitySet::AUDIT_WRITE)
    .union(CapabilitySet::SETFCAP);

/// Number of capabilities: `CAP_LAST_CAP` of the newest kernel, plus one.
const COUNT: u32 = 41;

/// All capabilities.
pub(super) fn all() -> CapabilitySet {
    CapabilitySet::from_bits_retain((1 << COUNT) - 1)
}

/// A capability by its name, with or without `CAP_`.
pub(super) fn by_name(name: &str) -> Option<CapabilitySet> {
    let name = name.to_ascii_uppercase();
    CapabilitySet::from_name(name.strip_prefix("CAP_").unwrap_or(&name))
}

/// All capabilities that this container's programs may have.
///
/// # Errors
/// The first unknown name.
pub(super) fn of(spec: &Container) -> Result<CapabilitySet, String> {
    if spec.privileged {
        return Ok(all());
    }
    let Capabilities { add, drop } = &spec.capabilities;
    let is_all = |name: &String| name.eq_ignore_ascii_case("all");
    let sum = |names: &[String]| {
        let names = names.iter().filter(|name| !is_all(name));
        names.map(|name| by_name(name).ok_or_else(|| unknown(name))).collect::<Result<_, _>>()
    };
    let (added, dropped): (CapabilitySet, CapabilitySet) = (sum(add)?, sum(drop)?);
    Ok(if add.iter().any(is_all) {
        all().difference(dropped)
    } else if drop.iter().any(is_all) {
        added
    } else {
        DEFAULT.difference(dropped).union(added)
    })
}

fn unknown(name: &str) -> String {
    format!("capability {name} does not exist (see man 7 capabilities)")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(add: &[&str], drop: &[&str], expect: CapabilitySet) {
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let capabilities = Capabilities { add: own(add), drop: own(drop) };
        let spec = Container { capabilities, ..Container::default() };
        assert_eq!(of(&spec), Ok(expect), "{add:?} {drop:?}");
    }

    #[test]
    fn capabilities_are_added_to_the_default_ones_and_dropped_from_them() {
        let (chown, net) = (CapabilitySet::CHOWN, CapabilitySet::NET_ADMIN);
        assert_eq!(DEFAULT.bits(), 0xA804_25FB);
        check(&[], &[], DEFAULT);
        check(&["net_admin"], &["CAP_CHOWN"], (DEFAULT | net).difference(chown));
        check(&["NET_ADMIN"], &["ALL"], net);
        check(&["all"], &["CHOWN"], all().difference(chown));
        let spec = Container { privileged: true, ..Container::default() };
        assert_eq!(of(&spec), Ok(all()));
    }

    #[test]
    fn a_capability_that_does_not_exist_is_refused() {
        let add = vec!["NET_WISH".to_owned()];
        let capabilities = Capabilities { add, drop: Vec::new() };
        let refused = of(&Container { capabilities, ..Container::default() });
        assert!(refused.is_err_and(|why| why.contains("NET_WISH")));
    }
}
