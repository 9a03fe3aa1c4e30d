//! The process that kills the writers of volumes whose lease has ended, also if the daemon is stopped or stalls.
//!
//! It outlives its daemon, so a restart does not extend a lease. See "The fence" in docs/design/data.md.

use std::fs;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, TaskId};
use swarm_network::control::{Client, Request, Response};

use super::config::{DATA_PLANE, TASKS};
use super::freeze::writers_in;
use super::processes::ProcessRef;
use super::{Inner, fork, supervised_task};
use crate::SidecarRun;

/// The first argument of the watchdog. The cgroups that shelter it follow, and its standard input is its socket.
pub(super) const ARGUMENT: &str = "task-watchdog";
const SOCKET: &str = "watchdog.sock";
const TICK: Duration = Duration::from_millis(500);
/// The data plane measures for up to 2 s.
const MEASURED_WITHIN: Duration = Duration::from_secs(3);
const ORDER_MAX: usize = 256 << 10;

/// The leases of a node. A watchdog may get them from a later version, so the fields are a format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    /// Each directory, with the time after a renewal at which its writers are killed.
    pub terms: Vec<(PathBuf, Duration)>,
    /// The node's data directory.
    pub data_dir: PathBuf,
    /// Its counterpart in memory, which has the socket.
    pub memory_dir: PathBuf,
    /// The other nodes that can begin a failover. None does so while its data plane hears this node.
    pub managers: Vec<NodeId>,
}

impl Leases {
    /// Whether a watchdog may run for the node. Blocking.
    pub fn may_be_enforced(memory_dir: &Path) -> bool {
        memory_dir.join(SOCKET).exists()
    }

    /// The file that tells the next daemon that `task` was stopped for its volumes, and has not failed.
    pub fn mark(data_dir: &Path, task: TaskId) -> PathBuf {
        data_dir.join(format!("backup-state/held-{task}"))
    }
}

/// The leases, the [`uptime`] at their last renewal, and their daemon.
type Order = (Leases, Duration, Option<ProcessRef>);

/// A clock that all processes share, and that goes on while the machine is suspended.
pub(super) fn uptime() -> io::Result<Duration> {
    let text = fs::read_to_string("/proc/uptime")?;
    let seconds = text.split(' ').next().and_then(|it| it.parse().ok());
    Ok(Duration::from_secs_f64(seconds.ok_or(io::ErrorKind::InvalidData)?))
}

/// Replaces the leases of the watchdog, which runs while there are any. Blocking.
pub(super) fn order(inner: &Inner, leases: &Leases, renewed: Duration) -> io::Result<()> {
    let (path, sender) = (leases.memory_dir.join(SOCKET), UnixDatagram::unbound()?);
    let order = serde_json::to_vec(&(leases, renewed, ProcessRef::of(rustix::process::getpid())))?;
    sender.set_nonblocking(true)?;
    match sender.send_to(&order, &path).map_err(|error| error.kind()) {
        Err(io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {}
        sent => return Ok(sent.map(drop)?),
    }
    if leases.terms.is_empty() {
        return Ok(());
    }

    fs::create_dir_all(&leases.memory_dir)?;
    fs::remove_file(&path).ok();
    let socket = UnixDatagram::unbound()?;
    // The file gets the mode that the socket has before it is bound.
    rustix::fs::fchmod(&socket, 0o600.into())?;
    rustix::net::bind(&socket, &rustix::net::SocketAddrUnix::new(&path)?)?;
    sender.send_to(&order, &path)?;
    // Tokio reaps a child that was dropped.
    let mut command = tokio::process::Command::new(inner.supervisor().path());
    command.arg0("swarm").arg(ARGUMENT).args(inner.cgroups().refuge()).env_clear();
    command.stdin(OwnedFd::from(socket)).stdout(Stdio::null()).stderr(Stdio::null());
    command.current_dir(&leases.memory_dir).spawn().map(drop)
}

/// Exits when no lease is left, or neither a daemon nor a writer.
pub(super) fn run(refuge: impl Iterator<Item = std::ffi::OsString>) -> ExitCode {
    supervised_task::detach(c"task-watchdog");
    supervised_task::protect();
    for group in refuge {
        fork::join(&Path::new(&group).join("cgroup.procs")).ok();
    }
    watch().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn watch() -> io::Result<()> {
    let socket = UnixDatagram::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_read_timeout(Some(TICK))?;
    let mut buffer = vec![0; ORDER_MAX];
    let mut receive = || -> io::Result<Order> {
        let length = socket.recv(&mut buffer)?;
        Ok(serde_json::from_slice(&buffer[..length])?)
    };
    let age = |since| uptime().map_or(Duration::MAX, |now| now.saturating_sub(since));
    let (mut leases, mut renewed, mut daemon) = receive()?;
    while let Some(shortest) = leases.terms.iter().map(|(_, term)| *term).min() {
        let (asked, left) = (uptime().unwrap_or(renewed), shortest.saturating_sub(age(renewed)));
        if !left.is_zero() && left < shortest * 2 / 3 && reaches_managers(&leases, left) {
            renewed = asked;
        }
        if let Ok(order) = receive() {
            (leases, renewed, daemon) = order;
            continue;
        }

        let (age, mut killed) = (age(renewed), Vec::new());
        let is_alone = daemon.is_some_and(|it| matches!(it.sidecar_run(), SidecarRun::Ended));
        let roots = [&leases.data_dir, &leases.memory_dir].map(|it| it.join(TASKS));
        leases.terms.retain(|(dir, term)| {
            if age < *term && !is_alone {
                return true;
            }
            let dirs = std::slice::from_ref(dir);
            let found =
                Vec::from_iter(roots.iter().flat_map(|it| writers_in(it, Path::new(""), dirs)));
            for writer in found.iter().flatten().filter(|_| age >= *term) {
                writer.kill();
                killed.push(writer.task);
            }
            // A run that cannot be read may be a writer.
            !found.is_empty()
        });
        for task in killed.into_iter().filter(|_| is_alone) {
            fs::write(Leases::mark(&leases.data_dir, task), "").ok();
        }
    }
    Ok(())
}

fn reaches_managers(leases: &Leases, within: Duration) -> bool {
    if leases.managers.is_empty() {
        return true;
    }
    let plane = Client::new(&leases.data_dir.join(DATA_PLANE));
    let Ok(Response::Status(status)) = plane.ask(&Request::Measure, within.min(MEASURED_WITHIN))
    else {
        return false;
    };
    leases
        .managers
        .iter()
        .all(|id| status.peers.get(id).is_some_and(|it| it.round_trip_us.is_some()))
}
