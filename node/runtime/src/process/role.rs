//! The daemon's helper processes. They use this same binary, and the first argument selects the role.

use std::ffi::OsString;
use std::process::ExitCode;

use super::lease::holder;
use super::{
    children, descriptors, exec_supervisor, freeze, prober, renew, resolvers, sockets, supervisor,
    watchdog, zygote,
};

/// Runs as a helper process if `arguments` ask for one of these roles:
/// - a supervisor runs a task
/// - the zygote forks supervisors
/// - a keeper runs an additional program in a task, as for `exec`
/// - a prober runs the command of a probe
/// - a renewer replaces the configs and secrets of a running task
/// - a thawer ends the freeze of a snapshot if the daemon dies
/// - a holder renews the leases of a task on network shares
/// - a watchdog kills the writers of volumes that may fail over
/// - another helper mounts the daemon's new sockets in a running container
/// - a further helper updates `/etc/resolv.conf` in running containers
///
/// `arguments` must begin with the program's name, followed by the role. Call this function first in `main`,
/// before any thread is started.
///
/// This function also keeps inherited descriptors from being passed to programs that this process starts later.
pub fn run_if_asked(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    children::keep_ended();
    descriptors::keep_from_children();
    match arguments.nth(1)? {
        asked if asked == supervisor::ARGUMENT => Some(supervisor::run(arguments)),
        asked if asked == zygote::ARGUMENT => Some(zygote::run()),
        asked if asked == exec_supervisor::ARGUMENT => Some(exec_supervisor::run()),
        asked if asked == prober::ARGUMENT => Some(prober::run(arguments)),
        asked if asked == freeze::ARGUMENT => Some(freeze::run(arguments)),
        asked if asked == holder::ARGUMENT => Some(holder::run(arguments)),
        asked if asked == watchdog::ARGUMENT => Some(watchdog::run(arguments)),
        asked if asked == renew::ARGUMENT => Some(renew::run(arguments)),
        asked if asked == sockets::ARGUMENT => Some(sockets::run(arguments)),
        asked if asked == resolvers::ARGUMENT => Some(resolvers::run(arguments)),
        _ => None,
    }
}
