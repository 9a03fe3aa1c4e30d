//! Takes from the process all that a proxy does not need.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::process::{DumpableBehavior, Gid, Resource, Rlimit, Uid};
use rustix::{process, thread};

/// The user and group. Debian and systemd give this number to nobody, and it lies within the 16 bits that nested
/// containers have.
const USER: u32 = 65_531;
/// Makes the out-of-memory killer choose tasks before the proxy, and the proxy before the data plane.
const OOM_SCORE: &str = "-400";

/// Returns the inode of the network. The process must have only one thread, because the changes apply to threads.
pub(super) fn enter(root: &Path, network: &Path) -> io::Result<u64> {
    process::setsid().ok();
    thread::set_name(c"http-proxy").ok();
    fs::write("/proc/self/oom_score_adj", OOM_SCORE).ok();
    let maximum = process::getrlimit(Resource::Nofile).maximum;
    process::setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();

    let step = |what: &str, done: rustix::io::Result<()>| {
        done.map_err(|error| io::Error::other(format!("cannot {what}: {error}")))
    };
    let (network, kind) = (File::open(network)?, Some(thread::LinkNameSpaceType::Network));
    step(
        "enter the network of containers",
        thread::move_into_link_name_space(network.as_fd(), kind),
    )?;
    step("enter an empty directory", process::chroot(root).and_then(|()| process::chdir("/")))?;
    let (user, group) = (Uid::from_raw(USER), Gid::from_raw(USER));
    let changed = thread::set_thread_groups(&[])
        .and_then(|()| thread::set_thread_res_gid(group, group, group))
        .and_then(|()| thread::set_thread_res_uid(user, user, user))
        .and_then(|()| thread::set_no_new_privs(true))
        .and_then(|()| process::set_dumpable_behavior(DumpableBehavior::NotDumpable));
    step("give up root", changed)?;
    Ok(network.metadata()?.ino())
}
