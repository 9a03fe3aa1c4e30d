//! Checks that containers get their AppArmor profile on a machine that enforces AppArmor.

use swarm_gate::remote::finding::Finding;
use swarm_runtime::apparmor::{DEFAULT_PROFILE, is_enforced, load_default};

/// Loads the profile, as the start of a container would. `None` without AppArmor, and without root.
pub(super) fn check() -> Option<Finding> {
    const CHECK: &str = "AppArmor";
    let applies = is_enforced() && rustix::process::geteuid().is_root();
    applies.then(|| match load_default() {
        Ok(()) => Finding::ok(CHECK, format!("containers get the profile {DEFAULT_PROFILE}")),
        Err(why) => {
            let found = format!(
                "containers get no profile, so this machine's profiles apply to their programs: {why}"
            );
            Finding::warn(CHECK, found, "install the package apparmor")
        }
    })
}
