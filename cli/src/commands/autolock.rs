//! `swarm autolock`, and the changes that `init`, `update` and `unlock-key` make to it.

use std::time::Duration;

use clap::Args;
use swarm_gate::autolock::request::AutolockRequest;
use swarm_gate::autolock::status::{AutolockNode, AutolockStatus, FileState};
use swarm_model::autolock::UnlockMethods;
use swarm_model::node::{Reachability, Role};
use swarm_native::UnlockBody;
use swarm_node::autolock;
use swarm_node::autolock::unlock_key::UnlockKey;
use swarm_runtime::process::is_memory;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::progress::Progress;
use crate::output::{line, note, warning};

const PATH: &str = "/v1/autolock";
const POLL: Duration = Duration::from_millis(100);
/// How long a node may retry before its error counts.
const RETRIES: Duration = Duration::from_secs(15);
/// Time limit for a request, in which the managers try their TPMs.
const REQUEST: Duration = Duration::from_secs(60);
const CONVERSION: Duration = Duration::from_secs(600);
const REST: &str = "the nodes continue without this command: see `swarm autolock`";

/// Show which nodes are encrypted, and which return from a power cut by themselves
///
/// `swarm update --autolock` changes the setting. A locked node is down.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm autolock")]
pub(crate) struct Autolock {
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 8] = [
    ("ID", "ID", Cut::Id),
    ("Hostname", "HOSTNAME", Cut::No),
    ("Status", "STATUS", Cut::No),
    ("Files", "FILES", Cut::No),
    ("Methods", "UNLOCKS BY", Cut::No),
    ("KeyID", "KEY ID", Cut::No),
    ("Unattended", "AFTER A POWER CUT", Cut::No),
    ("Error", "ERROR", Cut::No),
];

impl Row for AutolockNode {
    fn cell(&self, field: &str) -> Option<String> {
        let text = if self.unattended { "returns" } else { "needs a person" };
        (field == "Unattended").then(|| text.to_owned())
    }
}

impl Autolock {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let status: AutolockStatus = client.get(PATH, &[]).await?;
        if self.show.is_for_people() {
            note(&format!("autolock: {}", status.methods.as_deref().unwrap_or("off")));
        }
        list::show(&status.nodes, &COLUMNS, &self.show)
    }
}

/// The options of `init` and `update`.
#[derive(Debug, Args)]
pub(crate) struct AutolockOptions {
    /// Encrypt the state and keys on all nodes, and unlock them by a list of key, tpm, tpm:PCR+PCR, peers and hub;
    /// or off. A change deletes the copies of damaged replicas, store/*.damaged
    #[arg(long, value_name = "METHODS", value_parser = methods, num_args = 0..=1, default_missing_value = "key")]
    autolock: Option<String>,
    /// Accept that a person must run `swarm unlock` after a power cut of all nodes
    #[arg(long, requires = "autolock")]
    attended: bool,
}

fn methods(text: &str) -> Result<String, String> {
    match text {
        "off" | "false" => Ok("off".to_owned()),
        "on" | "true" => Ok("key".to_owned()),
        _ => text.parse::<UnlockMethods>().map(|it| it.to_string()),
    }
}

impl AutolockOptions {
    /// `None` without `--autolock`.
    pub(crate) fn request(&self) -> Option<AutolockRequest> {
        let methods = Some(self.autolock.clone()?);
        Some(AutolockRequest { methods, attended: self.attended, ..AutolockRequest::default() })
    }

    /// The methods and the unlock key of a new cluster on this machine.
    pub(crate) fn of_new(&self) -> Result<Option<(UnlockMethods, UnlockKey)>, Failure> {
        let Some(Ok(methods)) = self.autolock.as_deref().map(str::parse::<UnlockMethods>) else {
            return Ok(None);
        };
        if methods.hub {
            return Err(Failure::usage(
                "a new cluster has no hub: run `swarm update --autolock hub` after `swarm hub join`",
            ));
        }
        match methods
            .tpm
            .map_or_else(|| Err("--autolock lacks tpm".to_owned()), autolock::probe_tpm)
        {
            Err(reason) if !self.attended => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "after a power cut, this node would not start until a person runs `swarm \
                     unlock`: {reason}. Accept this with --attended"
                ),
            )),
            Ok(()) | Err(_) => Ok(Some((methods, UnlockKey::generate()))),
        }
    }
}

pub(crate) async fn send(
    client: &Client,
    request: &AutolockRequest,
) -> Result<AutolockStatus, Failure> {
    client.post_within("/v1/autolock/update", &[], request, REQUEST).await
}

pub(crate) fn show_key(key: &str, is_quiet: bool) -> Result<(), Failure> {
    if !is_quiet {
        note("`swarm unlock` opens a locked node with this key. Keep it outside the cluster:");
    }
    line(key)
}

/// Makes the change, and waits for the nodes.
pub(crate) async fn change(
    client: &Client,
    mut request: AutolockRequest,
    is_quiet: bool,
) -> Result<(), Failure> {
    let before = send(client, &AutolockRequest { dry_run: true, ..request.clone() }).await?;
    let is_on = request.methods.as_deref() != Some("off");
    if !is_on && before.methods.is_none() {
        return settle(client, false, is_quiet).await;
    }
    // The user has the key before any disk needs it, even if the power fails in the next moment.
    if is_on && (request.rotate || before.methods.is_none()) {
        show_key(request.unlock_key.insert(UnlockKey::generate().text()), is_quiet)?;
    } else if is_on {
        show_key(&client.get::<UnlockBody>("/v1/unlock-key", &[]).await?.unlock_key, is_quiet)?;
    }
    let result = match send(client, &request).await {
        Ok(_begun) => settle(client, is_on, is_quiet).await,
        Err(failure) => Err(failure),
    };
    if let (Ok(()), Some(shown)) = (&result, &request.unlock_key)
        && client.get::<UnlockBody>("/v1/unlock-key", &[]).await?.unlock_key != *shown
    {
        return Err(Failure::new(
            Exit::Conflict,
            "another command has replaced this key meanwhile: see `swarm unlock-key`",
        ));
    }
    if result.is_err() && request.rotate {
        warning(
            "keep both keys until `swarm autolock` shows no pending node; `swarm unlock-key` shows the valid one",
        );
    } else if result.is_ok() && before.methods.is_none() {
        note(
            "Volumes, images and the output of tasks are not encrypted. Free blocks may hold old \
             data: run `fstrim`.",
        );
    }
    result
}

fn names(status: &AutolockStatus, which: &dyn Fn(&AutolockNode) -> bool) -> String {
    let nodes = status.nodes.iter().filter(|it| which(it));
    nodes.map(|it| status.name_of(it)).collect::<Vec<_>>().join(", ")
}

fn is_busy(node: &AutolockNode) -> bool {
    node.files == FileState::Pending && node.status != Reachability::Down
}

async fn wait(client: &Client, is_on: bool, progress: Progress) -> Result<AutolockStatus, Failure> {
    let began = Instant::now();
    loop {
        let status: AutolockStatus = client.get(PATH, &[("stale", "true")]).await?;
        let fails = |it: &AutolockNode| !it.error.is_empty() && it.status != Reachability::Down;
        let limit = match status.nodes.iter().any(is_busy) {
            true if !status.nodes.iter().any(|it| is_busy(it) && fails(it)) => CONVERSION,
            _ if status.nodes.iter().any(fails) || status.methods.is_some() != is_on => RETRIES,
            _ => Duration::ZERO,
        };
        if began.elapsed() >= limit {
            return Ok(status);
        }
        progress.show(&format!("waiting for {}", names(&status, &|it| is_busy(it) || fails(it))));
        sleep(POLL.max(began.elapsed() / 20)).await;
    }
}

/// Waits until all nodes that are up follow the setting, and says what a power cut would do.
pub(crate) async fn settle(client: &Client, is_on: bool, is_quiet: bool) -> Result<(), Failure> {
    let status = interrupt::watch(wait(client, is_on, Progress::new(is_quiet)), REST).await??;
    for node in status.nodes.iter().filter(|it| !it.error.is_empty()) {
        warning(&format!("{}: {}", status.name_of(node), node.error));
    }
    if status.methods.is_some() != is_on {
        return Err(Failure::new(
            Exit::Conflict,
            "autolock has another setting now: see `swarm autolock`",
        ));
    }
    if status.nodes.iter().any(is_busy) {
        return Err(Failure::failed(format!("not done on {}; {REST}", names(&status, &is_busy))));
    }
    let tell = |say: fn(&str), text: &str, which: &dyn Fn(&AutolockNode) -> bool| {
        Some(names(&status, which))
            .filter(|it| !it.is_empty())
            .inspect(|it| say(&format!("{text}: {it}")));
    };
    tell(
        warning,
        "these nodes are down, and keep their former state and key until they return",
        &|it| it.files == FileState::Pending,
    );
    let in_memory = ["/run", "/run/swarm"].iter().any(|it| is_memory(it.as_ref()));
    if is_on && rustix::process::geteuid().is_root() && !in_memory {
        warning(
            "/run of this machine is on a disk, so the configs of processes and the tokens of pods \
             are not encrypted: mount a tmpfs there",
        );
    }
    if status.methods.as_ref().is_some_and(|it| it.contains("tpm:")) {
        warning(
            "PCRs do not cover the data directory: they protect a stolen machine only if its boot \
             also authenticates that file system",
        );
    }
    if !is_quiet {
        let is_locked = |it: &AutolockNode| it.files == FileState::Encrypted;
        tell(note, "Not encrypted", &|it| it.files == FileState::Plain);
        tell(note, "Return by themselves after a power cut of all nodes", &|it| {
            is_locked(it) && it.unattended
        });
        tell(
            warning,
            "these nodes wait for `swarm unlock` after a power cut of all nodes",
            &|it| is_locked(it) && !it.unattended,
        );
        if !status.keeps_quorum() && status.nodes.iter().any(|it| it.unattended) {
            warning("the nodes that return have no quorum: add peers to the methods");
        }
    }
    Ok(())
}

/// The nodes while autolock is on; none if the node cannot tell.
pub(crate) async fn nodes(client: &Client) -> Vec<AutolockNode> {
    let status = client.get::<AutolockStatus>(PATH, &[("stale", "true")]).await.ok();
    status.filter(|it| it.methods.is_some()).map(|it| it.nodes).unwrap_or_default()
}

/// Warns of what a removal or demotion means for autolock.
pub(crate) async fn warn_of_changes(client: &Client, before: &[AutolockNode]) {
    let now = if before.is_empty() { Vec::new() } else { nodes(client).await };
    if now.is_empty() {
        return;
    }
    let starts = |it: &AutolockNode| it.role == Role::Manager && it.unattended;
    if before.iter().any(starts) && !now.iter().any(starts) {
        warning(
            "no manager unlocks by itself any more, so a power cut of all nodes needs a person: see \
             `swarm autolock`",
        );
    }
    let absent = now.iter().find(|it| it.role == Role::Manager && it.status == Reachability::Down);
    for gone in before.iter().filter(|old| now.iter().all(|it| it.id != old.id)) {
        let name = &gone.hostname;
        if gone.methods.contains("hub") {
            note(&format!(
                "the hub stops unlocking {name} once this site reaches it: see `swarm hub status`"
            ));
        }
        if gone.methods.contains("tpm") {
            warning(&format!(
                "the TPM of {name} still opens its disk: if the machine was stolen, run `swarm ca \
                 --rotate` and `swarm unlock-key --rotate`"
            ));
        } else if let Some(absent) = absent.filter(|_| gone.methods.contains("peers")) {
            warning(&format!(
                "manager {} is down, and could unlock {name} until it hears of the removal",
                absent.hostname
            ));
        }
    }
}
