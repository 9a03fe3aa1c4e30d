//! Prevents a core file after a panic. A release aborts at a panic, and the memory of its processes contains keys
//! and secrets.
//!
//! A limit on the size of core files is not used, because tasks would inherit the limit.

use std::panic;

use rustix::process::{DumpableBehavior, set_dumpable_behavior};

/// Makes this process and its forks non-dumpable as soon as they panic. Doing so earlier would deny a process
/// without root the access to its own files in /proc.
pub(crate) fn prevent_after_panic() {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        // The process ends anyway, so an error cannot be handled.
        set_dumpable_behavior(DumpableBehavior::NotDumpable).ok();
        report(info);
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rustix::process::dumpable_behavior;

    use super::*;

    /// Set in the process that panics. The hook would affect other tests, so it needs its own process.
    const CHILD: &str = "SWARM_TEST_PANICS";

    #[test]
    fn a_process_that_has_panicked_is_not_dumpable() {
        let is_parent = std::env::var_os(CHILD).is_none();
        if is_parent {
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.arg("a_process_that_has_panicked_is_not_dumpable").env(CHILD, "1");
            let output = child.output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
            return;
        }
        prevent_after_panic();
        assert!(matches!(dumpable_behavior(), Ok(DumpableBehavior::Dumpable)));
        assert!(panic::catch_unwind(|| panic!("on purpose")).is_err());
        assert!(matches!(dumpable_behavior(), Ok(DumpableBehavior::NotDumpable)));
    }
}
