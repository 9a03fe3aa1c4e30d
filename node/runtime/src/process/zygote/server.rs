//! The zygote: the process that forks the supervisors of tasks.

use std::ffi::OsStr;
use std::process::ExitCode;

use rustix::process::getpid;
use rustix::stdio::{stdin, stdout};

use super::message::{Order, receive};
use super::title::Title;
use crate::container;
use crate::process::children::Children;
use crate::process::descriptors;
use crate::process::processes::boot_id;
use crate::process::supervised_task::{Origin, detach, protect};
use crate::process::supervisor;

/// The first argument that makes this binary run as a zygote.
pub(in crate::process) const ARGUMENT: &str = "task-zygote";
/// The zygote's process name. It differs from the daemon's, so that `killall swarm` does not kill the zygote.
const NAME: &std::ffi::CStr = c"task-zygote";

/// Forks a supervisor for each request on standard input, until the daemon closes the other end. In a forked
/// supervisor, this function returns once the task has ended.
pub(in crate::process) fn run() -> ExitCode {
    descriptors::close_inherited();
    // Block signals now, so that no signal can kill a new supervisor before the supervisor has blocked signals
    // itself.
    let _blocked = Children::watch();
    detach(NAME);
    protect();
    // Compute these values once in the zygote, so that the supervisors inherit them.
    container::compile_usual_filter();
    boot_id();
    let title = Title::find();
    while let Ok(Some(order)) = receive(stdin()) {
        // The supervisor is forked as a sibling of the zygote. This makes it a child of the daemon, like a
        // supervisor that the daemon starts directly. If the fork fails, the daemon notices that no process holds
        // the request's descriptors any more.
        if let Ok(None) = container::fork_sibling() {
            return supervise(order, title);
        }
    }
    ExitCode::SUCCESS
}

/// Runs in the forked process, and turns it into the supervisor that `order` requests.
fn supervise(order: Order, title: Option<Title>) -> ExitCode {
    let Order { dir, stdio: [lock, report, files] } = order;
    // Replacing standard input also closes the socket to the daemon.
    if descriptors::keep_stdio(Some(lock), report, files).is_err() {
        return ExitCode::FAILURE;
    }
    // Send the process id. Once the daemon has the id, it knows that this process is responsible for the task.
    let own = getpid().as_raw_pid().to_ne_bytes();
    if rustix::io::write(stdout(), &own) != Ok(own.len()) {
        return ExitCode::FAILURE;
    }
    if let Some(title) = title {
        title.set(&[OsStr::new("swarm"), OsStr::new(supervisor::ARGUMENT), dir.as_os_str()]);
    }
    supervisor::supervise(dir, Origin::Forked)
}
