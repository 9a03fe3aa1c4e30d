//! `swarm upgrade`: replaces the program of this machine's node, or of all nodes.

mod all;
pub(crate) mod binary;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_native::types::NodeEntry;
use swarm_node::setup::directory_lock::DAEMON_LOG;
use tokio::time::{Instant, sleep};

use crate::args::Global;
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::daemon_log;
use crate::hosting::upgrade::{self, Asker, Begun, LEEWAY, Programs, Record, Step};
use crate::interrupt;
use crate::output::progress::Progress;
use crate::output::{line, warning};

/// The message that is printed after Ctrl-C. It tells the user which work continues in the background.
const REST: &str = "the upgrade continues without this command: `swarm version` shows how it ended";
/// Printed after Ctrl-C with `--all`.
const REST_OF_ALL: &str = "the current node's upgrade continues, and the remaining nodes are \
     not upgraded: repeat the command for them";
/// Pause between two checks of the progress.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// Replace the program of this node or of all nodes, with automatic rollback
///
/// Replaces the program of the node's daemon with BINARY, and restarts the daemon. Tasks keep running. The old
/// program is kept as PROGRAM.old in the same directory.
///
/// If the node is not back in its cluster within --timeout, the old program is restored and the command fails. The
/// rollback happens even if the command is interrupted. Under systemd, it also happens after a power cut.
///
/// With --all, a manager sends the program to one node after the other: workers first, the leader last. The
/// first failure ends the upgrade. Without --all, upgrade the machines one after the other yourself. The command
/// fails if too many other managers are down.
///
/// After `swarm trust add --upgrades`, a node accepts only programs that `swarm trust sign` has signed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm upgrade ./swarm-0.7.0\n  \
    swarm upgrade --all swarm-0.7.0-x86_64 swarm-0.7.0-arm64\n  \
    swarm upgrade /usr/local/bin/swarm.old     # back to the version before")]
pub(crate) struct Upgrade {
    /// File of the new program, or - for stdin; with --all, one file for each architecture
    #[arg(value_name = "BINARY", required_unless_present = "finish")]
    binaries: Vec<PathBuf>,
    /// Upgrade all nodes of the cluster; run this on a manager
    #[arg(long)]
    all: bool,
    /// Time limit for each node to rejoin its cluster
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "60s")]
    timeout: Duration,
    /// Accept an older signed program on a node that has a key for upgrades
    #[arg(long, conflicts_with_all = ["all", "finish"])]
    allow_downgrade: bool,
    /// Complete an interrupted upgrade: keep the new program if the node rejoins, otherwise restore the old
    /// program
    #[arg(long, conflicts_with_all = ["binaries", "all", "timeout"])]
    finish: bool,
}

impl Upgrade {
    /// Whether this process performs the upgrade itself. Without `--finish`, the command starts a separate process
    /// for the upgrade and waits for that process.
    pub(crate) fn is_worker(&self) -> bool {
        self.finish
    }

    /// Upgrades this machine's node, or all nodes.
    ///
    /// # Errors
    /// When the upgrade is refused, is rolled back, or does not end in time. In the first two cases, the node runs
    /// the old program.
    pub(crate) async fn run(mut self, global: &Global) -> Result<(), Failure> {
        let _kept = binary::store_stdin(&mut self.binaries)?;
        if self.all {
            let client = global.client()?;
            let rollout = all::Rollout::new(&client, &self.binaries, self.timeout)?;
            return interrupt::watch(rollout.run(), REST_OF_ALL).await?;
        }
        if global.names_host() {
            let message = "the program is replaced on this machine: select its node with \
                           --data-dir, not --host";
            return Err(Failure::usage(message));
        }
        let data_dir = global.data_dir()?;
        let binary = match &self.binaries[..] {
            [] => {
                // Fails if the process is already a session leader, which is fine.
                let _led = rustix::process::setsid();
                daemon_log::take_stderr(&data_dir)?;
                return conclude(&upgrade::run(&data_dir).await?);
            }
            [binary] => binary,
            _ => return Err(Failure::usage("give one program; only --all takes several")),
        };
        upgrade::check_idle(&data_dir, &global.invocation())?;
        let progress = Progress::new(false);
        progress.show("preparing the upgrade");
        let asker = Asker::Owner { allows_downgrade: self.allow_downgrade };
        let Begun { from, to } = upgrade::start(&data_dir, binary, self.timeout, asker).await?;
        progress.show(&format!("replacing {from} by {to}"));
        let followed = follow(&data_dir, self.timeout + LEEWAY);
        let record = interrupt::watch(followed, REST).await??;
        drop(progress);
        conclude(&record)?;
        if let Some(text) = upgrade::keys::ignored_by(&to)
            && !upgrade::keys::load(&data_dir)?.is_empty()
        {
            warning(&text);
        }
        let client = Client::new(Endpoint::of_data_dir(&data_dir));
        let nodes: Vec<NodeEntry> = client.get("/v1/nodes", &[]).await?;
        let others = others(&nodes, &to);
        if others.is_empty() { Ok(()) } else { line(&format!("Other versions run on {others}.")) }
    }
}

/// Waits for the end of the upgrade.
async fn follow(data_dir: &Path, within: Duration) -> Result<Record, Failure> {
    let end = Instant::now() + within;
    loop {
        match Record::load(data_dir)? {
            Some(record) if record.step.is_last() => return Ok(record),
            Some(_) | None if Instant::now() >= end => {
                let log = data_dir.join(DAEMON_LOG);
                let message = format!("the upgrade has not ended yet: see {}", log.display());
                return Err(Failure::new(Exit::TimedOut, message));
            }
            Some(_) | None => sleep(LOOK_PAUSE).await,
        }
    }
}

/// Prints how the upgrade ended.
fn conclude(record: &Record) -> Result<(), Failure> {
    let Record { program, from, to, step, .. } = record;
    match step {
        Step::Restored(reason) => Err(Failure::failed(format!(
            "version {to} does not work on this node: {reason}. Version {from} runs again"
        ))),
        Step::Done if Programs::of(program).has_gone_back() => {
            line(&format!("This node runs version {to}."))
        }
        Step::Done | Step::Replace | Step::Rejoin | Step::Restore(_) => line(&format!(
            "This node runs version {to}. Version {from} stays in {}.old.",
            program.display()
        )),
    }
}

/// Lists the nodes that run a version other than `version`, together with the version that each node runs.
fn others(nodes: &[NodeEntry], version: &str) -> String {
    let others = nodes.iter().map(|entry| &entry.node.description);
    let others = others.filter(|node| node.version != version);
    others
        .map(|node| format!("{} ({})", node.hostname, node.version))
        .collect::<Vec<_>>()
        .join(", ")
}
