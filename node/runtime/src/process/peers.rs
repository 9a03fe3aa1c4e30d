//! Finds a container's peers: the other containers whose namespaces it shares. Runs in the task's supervisor, just
//! before the container starts.

use std::fs;
use std::io;
use std::path::Path;

use rustix::event::{Timespec, poll};
use rustix::io::Errno;
use swarm_model::id::TaskId;

use super::launch_record::{Inside, LaunchRecord, Peers};
use super::processes::{ProcessRef, boot_id};
use super::record::RunDir;

/// The number of attempts to find a container, and the pause between them. Retries are needed because all
/// containers start at the same time after a reboot.
const SEARCHES: (u32, Timespec) = (50, Timespec { tv_sec: 0, tv_nsec: 100_000_000 });

/// Sets the peers of a container. If the container shares a peer's network, it also gets that peer's hosts and DNS
/// settings.
///
/// # Errors
/// `ESRCH` if a peer does not run.
pub(super) fn resolve(launch: &mut LaunchRecord) -> io::Result<()> {
    let Some(inside) = &mut launch.inside else { return Ok(()) };
    let dir = inside.spec.pod.as_ref().map_or(&inside.dir, |pod| &pod.dir).clone();
    let tasks = dir.parent().unwrap_or(&dir);
    let (mut searches, pause) = SEARCHES;
    let owner = |it: &Inside| (it.spec.sandbox.tenant, it.spec.sandbox.first_id);
    let own = owner(inside);
    let may_join =
        |peer: &LaunchRecord| own.0.is_none() || peer.inside.as_ref().map(owner) == Some(own);
    let mut wait_for = |id: &str| loop {
        if let Some(found) = find(tasks, id).filter(|(_, peer)| may_join(peer)) {
            return Ok(found);
        }
        searches = searches.checked_sub(1).ok_or(Errno::SRCH)?;
        poll(&mut [], Some(&pause)).ok();
    };
    let [network, pid, ipc]: [Result<_, Errno>; 3] =
        inside.spec.sharing().containers().map(|id| id.map(&mut wait_for).transpose());
    let (network, pid, ipc) = (network?, pid?, ipc?);
    let program = |peer: &Option<(ProcessRef, LaunchRecord)>| peer.as_ref().map(|it| it.0);
    inside.peers = Peers { network: program(&network), pid: program(&pid), ipc: program(&ipc) };
    if let Some((_, LaunchRecord { task, inside: Some(peer), interface, .. })) = network {
        RunDir::new(tasks.join(task.to_string())).note_shared()?;
        let own = &mut inside.spec;
        if own.pod.is_none() {
            (own.network, own.hosts, own.dns) = (peer.spec.network, peer.spec.hosts, peer.spec.dns);
        }
        launch.interface = interface;
    }
    Ok(())
}

/// The main process and the launch record of the running container `id`. `tasks` contains a directory for each
/// task on this node.
fn find(tasks: &Path, id: &str) -> Option<(ProcessRef, LaunchRecord)> {
    // The id of a task is the name of its directory. A standalone container needs a search.
    let named = id.parse::<TaskId>().ok().map(|task| tasks.join(task.to_string()));
    named.into_iter().chain(fs::read_dir(tasks).ok()?.flatten().map(|it| it.path())).find_map(
        |path| {
            let dir = RunDir::new(path);
            let launch = dir.launch().ok().filter(|launch| launch.inside.is_some())?;
            let is_meant = match launch.kept() {
                Some(kept) => !kept.is_idle && kept.service.to_string() == id,
                None => launch.task.to_string() == id,
            };
            let start = is_meant.then(|| dir.start().ok())??;
            let runs = start.boot_id == boot_id() && start.program.open().is_some();
            runs.then_some((start.program, launch))
        },
    )
}
