//! The daemon's helper processes. They use this same binary, and the first argument selects the role.

use std::ffi::OsString;
use std::process::ExitCode;

use super::{children, descriptors, exec_supervisor, prober, renew, sockets, supervisor, zygote};

/// Runs as a supervisor, a zygote, a keeper, a prober, a renewer or the process that mounts sockets, if
/// `arguments` ask for that role. The first argument is the program's name. Call this function first in `main`,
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
        asked if asked == renew::ARGUMENT => Some(renew::run(arguments)),
        asked if asked == sockets::ARGUMENT => Some(sockets::run(arguments)),
        _ => None,
    }
}
