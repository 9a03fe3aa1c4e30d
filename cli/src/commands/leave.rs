//! `swarm leave`: removes this node from the cluster, after its tasks have moved.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_model::id::NodeId;
use swarm_native::types::{Info, LeaveRequest};
use swarm_node::config::{CONFIG_FILE, NodeConfig};
use swarm_node::setup::directory_lock::outlasts_node;
use swarm_node::setup::kept;
use tokio::time::{Instant, sleep};

use crate::args::Global;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::hosting::{backend, systemd};
use crate::interrupt;
use crate::output::progress::Progress;
use crate::output::{line, warning};

/// Time limit for the cluster to remove the node. The cluster's own deadlines are far shorter.
const LEAVE_DEADLINE: Duration = Duration::from_secs(5 * 60);
/// Time limit for the daemon to exit after the node has left. It is long because tasks that could not move still
/// get their grace periods to stop.
const END_DEADLINE: Duration = Duration::from_secs(5 * 60);
/// The message that is printed after Ctrl-C. It tells the user which work continues in the background.
const REST: &str = "the node continues to leave; if it cannot, it stays a member: see `swarm info`";
/// Pause between checks of whether the daemon has exited.
const END_PAUSE: Duration = Duration::from_millis(20);

/// Remove this node from the cluster
///
/// Moves the node's tasks to other nodes, removes the node from the cluster, stops its daemon and empties its data
/// directory.
///
/// Without --force, remaining volumes, snapshots and stored backups are set aside there.
///
/// Tasks that have not moved within 30 s are stopped (stop signal, grace period, --post). The departure is
/// completed or undone even if this command is interrupted.
///
/// With --force, the command also works if the node's daemon is not running. The node's tasks are stopped, but the
/// cluster still lists the node. Run `swarm node rm` on a manager to remove that entry.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm leave\n  \
    swarm leave --force        # also as the last manager: ends the cluster")]
pub(crate) struct Leave {
    /// Leave even if this is the last manager, the cluster cannot be reached, or the daemon does
    /// not run; discards the node's volumes, and images that no other node has
    #[arg(short, long)]
    force: bool,
}

impl Leave {
    /// Leaves the cluster and waits until the daemon has exited.
    ///
    /// # Errors
    /// When the node refuses (the last manager without `--force`) or does not answer.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = &global.client()?;
        let progress = Progress::new(false);
        progress.show("leaving: tasks are moved to other nodes");
        let info: Info = match client.get("/v1/info", &[]).await {
            Err(failure) if failure.exit == Exit::Unreachable && !global.names_host() => {
                drop(progress);
                return self.discard(client, &global.data_dir()?, failure).await;
            }
            answer => answer?,
        };
        let request = LeaveRequest { force: self.force };
        let endpoint = global.endpoint()?;
        let socket = endpoint.socket();
        let data_dir = socket.parent().unwrap_or(socket);
        let left = client.post_within::<_, Value>("/v1/leave", &[], &request, LEAVE_DEADLINE);
        let asked = interrupt::watch(left, REST).await?;
        let unsure = match asked {
            Ok(_left) => None,
            Err(failure) if socket.exists() => return Err(failure),
            // The response can be lost because the daemon exits. In that case, the data directory shows whether
            // the node left.
            Err(failure) => Some(failure),
        };
        progress.show("left the cluster: waiting for the daemon to exit");
        // The daemon may start serving again instead of exiting. This happens if it learns that the cluster has
        // excluded the node, because it then restarts within the same process.
        let is_unsure = unsure.is_some();
        let serves_again = || is_unsure && socket.exists();
        let ended = interrupt::watch(has_ended(info.daemon_pid, serves_again), REST).await?;
        match unsure {
            Some(failure) if serves_again() => {
                let message = "the node restarted before it had left: see `swarm status`, then \
                               repeat the command";
                return Err(Failure::new(failure.exit, message));
            }
            Some(failure) if !is_empty(data_dir) => return Err(failure),
            None if !ended => {
                let message = "the node left the cluster, but its daemon still runs: see its log";
                return Err(Failure::failed(message));
            }
            None if data_dir.join(CONFIG_FILE).exists() => {
                let message = "the node left the cluster, but its data directory could not be emptied: \
                               `swarm daemon` tries again, and shows the reason";
                return Err(Failure::failed(message));
            }
            Some(_) | None => {}
        }
        drop(progress);
        systemd::remove(data_dir);
        report_kept(data_dir);
        line("Node left the cluster.")
    }

    /// Removes a node whose daemon does not answer. `silence` is the error of the unanswered request.
    async fn discard(
        self,
        client: &Client,
        data_dir: &Path,
        silence: Failure,
    ) -> Result<(), Failure> {
        if !self.force {
            let hint =
                "to remove the node without its daemon, add --force, which deletes its volumes";
            return Err(Failure::new(silence.exit, format!("{silence}; {hint}")));
        }
        let node = match super::unlock::is_locked(client).await {
            Ok(true) => erase_locked(client, data_dir).await?,
            Ok(false) | Err(_) => {
                backend::remove_stopped(data_dir, || systemd::remove(data_dir)).await?
            }
        };
        report_kept(data_dir);
        line(&format!(
            "Node removed from this machine. The cluster was not told: run `swarm node rm {node}` on \
             another manager, if there is one, when `swarm node ls` shows the node as down.\n\
             If the node stays ready, another machine runs with a copy of this disk: do not remove it."
        ))
    }
}

fn report_kept(data_dir: &Path) {
    if let Some(notice) = kept::notice(data_dir) {
        warning(&notice);
    }
}

/// Has the daemon of a locked node erase it.
async fn erase_locked(client: &Client, data_dir: &Path) -> Result<NodeId, Failure> {
    let config = NodeConfig::load(data_dir).map_err(|it| Failure::failed(backend::chain(&it)))?;
    let answer: Value = client.post("/v1/leave", &[], &LeaveRequest { force: true }).await?;
    let pid = answer["DaemonPid"].as_u64().and_then(|it| it.try_into().ok()).unwrap_or_default();
    if !has_ended(pid, || false).await || !is_empty(data_dir) {
        return Err(Failure::failed("the daemon has not erased the node: see its log"));
    }
    systemd::remove(data_dir);
    Ok(config.node_id)
}

/// Waits until the process has exited. Returns `false` if it is still running at the deadline, or if it starts
/// serving again.
async fn has_ended(pid: u32, serves_again: impl Fn() -> bool) -> bool {
    let end = Instant::now() + END_DEADLINE;
    while is_alive(pid) {
        if Instant::now() >= end || serves_again() {
            return false;
        }
        sleep(END_PAUSE).await;
    }
    true
}

/// Whether the data directory of a node is missing or empty. What outlasts a node is ignored.
fn is_empty(data_dir: &Path) -> bool {
    std::fs::read_dir(data_dir).map_or_else(
        |error| error.kind() == std::io::ErrorKind::NotFound,
        |mut entries| entries.all(|entry| entry.is_ok_and(|it| outlasts_node(&it.path()))),
    )
}

/// Whether the process is running. The daemon exits only after emptying its directory. A process whose main thread
/// is a zombie counts as running while any other thread is alive, because such a thread keeps the port open.
fn is_alive(pid: u32) -> bool {
    let stat = std::fs::read(format!("/proc/{pid}/stat"));
    stat.is_ok_and(|stat| !is_zombie(&String::from_utf8_lossy(&stat)))
}

/// Whether `stat`, the content of `/proc/PID/stat`, describes a zombie. The state and the number of threads come
/// after the process name. The name is in parentheses and may contain any character.
fn is_zombie(stat: &str) -> bool {
    let mut rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace();
    let state = rest.next().unwrap_or_default();
    // The number of threads is field 20 in proc(5), the state is field 3.
    let threads: u32 = rest.nth(16).and_then(|text| text.parse().ok()).unwrap_or_default();
    matches!(state, "Z" | "X") && threads <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_wait_ends_when_the_daemon_serves_again() {
        assert!(!has_ended(std::process::id(), || true).await);
    }

    #[test]
    fn the_state_is_read_after_the_name() {
        let stat = |name: &str, state: &str, threads: u32| {
            format!("12 ({name}) {state} 1 12 12 0 -1 4 0 0 0 0 0 0 0 0 20 0 {threads} 0 88 0 0")
        };
        assert!(is_zombie(&stat("swarm", "Z", 1)));
        assert!(
            !is_zombie(&stat("swarm", "Z", 3)),
            "a process with live threads does not count as a zombie"
        );
        assert!(!is_zombie(&stat("a) Z b", "S", 1)));
        assert!(is_alive(std::process::id()));
    }

    #[test]
    fn a_directory_that_was_emptied_or_removed_holds_no_node() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(is_empty(dir.path()));
        assert!(is_empty(&dir.path().join("gone")));
        std::fs::create_dir(dir.path().join("lost+found")).expect("made");
        assert!(is_empty(dir.path()));
        std::fs::write(dir.path().join("node.json"), "{}").expect("written");
        assert!(!is_empty(dir.path()));
    }
}
