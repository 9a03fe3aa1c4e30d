//! Flips one bit in each file of a stopped node. On its next start, the node must repair the file, continue
//! without it, or refuse to start and name the file. The node must never return wrong data without reporting the
//! damage.
//!
//! The node is a manager with a peer, an image, a config, a secret, a volume and a network. A worker has no other
//! kinds of files.

use std::fs;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};
use swarm_native::types::Written;
use swarm_node::recovery::quarantine::MARKER_FILE;
use swarm_testing::needs::{CONTAINERS, MACHINES, NETWORKS};

use super::{Ask, Run, Scenario, Sheet};
use crate::real::{Cluster, Swarm, busybox, spec, wait_until};
use crate::sim::chance::Chance;

pub(super) const ALL: [Scenario; 1] = [Scenario {
    number: 37,
    name: "flips-anywhere",
    injects: "one bit flipped in a file of a stopped node, each file in turn, ×200; 1 manager, 1 lost worker",
    figure: "no undetected error; each refusal names the file and the next step",
    needs: &[CONTAINERS, NETWORKS, MACHINES],
    run: Run::Real(|ask| Box::pin(flips_anywhere(ask))),
}];

/// Time for tasks to run again after a start.
const RUNS_WITHIN: Duration = Duration::from_secs(30);
/// Files that are skipped: logs, files without relevant content, files of tasks, and the data in volumes.
const PASSED_OVER: [&str; 9] =
    ["daemon.log", "logs", "swarm.pid", "lock", "reserve", "spare", "exit.new", "layer", "data"];
/// Unpacked image layers. Damage to them is detected later, not when the node starts: see
/// `node/images/src/scrub_tests.rs`.
const UNPACKED: &str = "fs";
/// The addresses of the other nodes.
const PEERS: &str = "peers.json";
/// Files that exist only on a node with a peer, a secret or a volume.
const EXPECTED: [&str; 3] = [PEERS, "sealing-keys", "volume.json"];
/// The API paths whose responses are compared, each with the fields that must stay the same. An empty list means
/// all fields.
const ASKED: [(&str, &[&str]); 10] = [
    ("cluster", &[]),
    ("configs", &[]),
    ("secrets", &[]),
    ("networks", &[]),
    ("volumes", &[]),
    ("images", &[]),
    ("tokens/worker", &[]),
    ("tokens/manager", &[]),
    ("services", &["ID", "Spec"]),
    ("nodes", &["ID", "Spec", "Description"]),
];
/// Keywords of the advice that a node prints when it refuses to start.
const WAYS_OUT: [&str; 5] = ["restore", "join", "`swarm", "remove", "backup"];

/// The result of a start on a damaged file.
enum Start {
    /// The node started and passed the checks. `named` tells whether its log or `image save` reported the damage.
    Whole { named: bool },
    /// The node refused to start or went into quarantine, with this message.
    Refused(String),
}

async fn flips_anywhere(ask: Ask) -> Result<Sheet> {
    let mut sheet = Sheet::default();
    let mut chance = Chance::new(ask.seed, "flips-anywhere");
    let mut cluster = furnished().await?;
    let truth = answers(&cluster).await?;
    cluster.node(0).stop().await?;
    cluster.node(0).lose_machine()?;
    let dir = cluster.nodes()[0].dir.clone();
    let whole = cluster.scratch().join("whole");
    copy(&dir, &whole)?;
    let mut files = files(&whole)?;
    for name in EXPECTED {
        ensure!(files.iter().any(|path| path.ends_with(name)), "the node has no {name}");
    }
    chance.shuffle(&mut files);
    sheet.fact("files", files.len().to_string());
    let (mut wrong, mut unhelpful, mut refused, mut told) = (0, 0, 0, 0);
    for path in files.iter().cycle().take(ask.rounds(200, 8)) {
        fs::remove_dir_all(&dir)?;
        copy(&whole, &dir)?;
        // With a damaged replica, a node that knows peers goes into quarantine. A node without peers exits.
        if !path.ends_with(PEERS) && chance.percent(50) {
            fs::remove_file(dir.join(PEERS))?;
        }
        let bit = flip(&dir.join(path), &mut chance)?;
        sheet.injected("flipped bit", 1);
        let what = format!("bit {bit} of {}", path.display());
        match start(&mut cluster, path, &truth).await {
            Ok(Start::Whole { named }) => told += u64::from(named),
            Ok(Start::Refused(words)) => {
                refused += 1;
                let names = is_named(path, &words);
                if !names || !WAYS_OUT.iter().any(|way| words.contains(way)) {
                    unhelpful += 1;
                    sheet.say(format!(
                        "{what}: refused without naming the file or the next step: {words}"
                    ));
                }
            }
            Err(error) => {
                wrong += 1;
                sheet.say(format!("{what}: {error:#}"));
            }
        }
        cluster.node(0).lose_machine()?;
    }
    // End with a running node, since only a running data plane can remove its network namespace.
    fs::remove_dir_all(&dir)?;
    copy(&whole, &dir)?;
    if let Start::Refused(words) = start(&mut cluster, Path::new(""), &truth).await? {
        bail!("the undamaged node does not start: {words}");
    }
    sheet.fact("refused", refused.to_string());
    sheet.fact("corrected or not needed, and reported", told.to_string());
    sheet.no_more("refused without naming the file or the next step", unhelpful, 0);
    sheet.no_more("unnoticed and wrong", wrong, 0);
    Ok(sheet)
}

/// Starts a manager with data in each of its tables, and with each kind of file.
async fn furnished() -> Result<Cluster> {
    let mut cluster = Cluster::start(1, 1).await?;
    let (dir, mut client) = (cluster.nodes()[0].dir.clone(), cluster.client(0));
    // The worker gets no tasks. It does not keep running, because every round takes the manager back in time.
    let worker = cluster.nodes()[1].info().await?.node_id.to_string();
    Swarm::at(&dir, &["node", "update", "--availability", "drain", &worker]).run().await?.ok()?;
    let stored = async || dir.join(PEERS).exists().then_some(());
    wait_until("the manager stores the worker's address", RUNS_WITHIN, stored).await?;
    drop(cluster.take(1));
    let archive = busybox(cluster.scratch(), "one", "exec sleep 86400")?;
    let archive = archive.to_string_lossy();
    Swarm::at(&dir, &["image", "import", &archive, "app:one"]).run().await?.ok()?;
    Swarm::at(&dir, &["secret", "create", "s", "-"]).run_with(b"hush").await?.ok()?;
    for line in [
        "join-token --rotate worker",
        "network create net",
        "volume create store",
        "service create --name box --secret s --volume store:/store --network net app:one /bin/sleep 86400",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        Swarm::at(&dir, &words).run().await?.ok()?;
    }
    Swarm::at(&dir, &["exec", "box", "sh", "-c", "printf kept >/store/file"]).run().await?.ok()?;
    client.post::<Written>("/v1/configs/create", &spec::config("c", b"config")?).await?;
    let web = spec::service("web", 2, &spec::STAYS)?;
    client.post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", RUNS_WITHIN).await?;
    Ok(cluster)
}

/// The node's API responses, reduced to the fields that must not change.
async fn answers(cluster: &Cluster) -> Result<Vec<Value>> {
    let mut client = cluster.client(0);
    let mut all = Vec::new();
    for (what, fields) in ASKED {
        let mut answer: Value = client.get(&format!("/v1/{what}")).await?;
        for entry in answer.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            let kept =
                |(name, _): &(String, Value)| fields.is_empty() || fields.contains(&&name[..]);
            *entry = std::mem::take(entry).into_iter().filter(kept).collect::<Map<_, _>>();
        }
        all.push(answer);
    }
    Ok(all)
}

/// Starts the node and checks all its data.
async fn start(cluster: &mut Cluster, path: &Path, truth: &[Value]) -> Result<Start> {
    let node = cluster.node(0);
    fs::write(node.log_file(), "")?;
    node.restart()?;
    if node.serving().await.is_err() {
        ensure!(!node.is_running(), "the daemon neither serves nor exits: {}", node.log_end());
        return Ok(Start::Refused(node.log_end()));
    }
    // The only manager stays in quarantine until a user acts, so `swarm status` must explain the situation.
    if node.dir.join(MARKER_FILE).exists() {
        return Ok(Start::Refused(Swarm::at(&node.dir, &["status"]).run().await?.stdout));
    }
    for service in ["web", "box"] {
        cluster.converged(0, service, RUNS_WITHIN).await?;
    }
    let told = |cluster: &Cluster| {
        let log = fs::read_to_string(cluster.nodes()[0].log_file());
        log.is_ok_and(|log| is_named(path, &log))
    };
    // A response may differ from the original only if the node's log names the damaged file.
    for ((what, _), (now, before)) in ASKED.iter().zip(answers(cluster).await?.iter().zip(truth)) {
        ensure!(now == before || told(cluster), "{what} was {before}, is {now}");
    }
    let node = &cluster.nodes()[0];
    // Retry, because at first the service still counts the task that was lost with the machine.
    let mut last = String::new();
    let read = ["exec", "box", "cat", "/version", "/run/secrets/s", "/store/file"];
    let said = wait_until("the container answers", RUNS_WITHIN, async || {
        let said = Swarm::at(&node.dir, &read).run().await.ok()?;
        last.clone_from(&said.stderr);
        said.ok().ok()
    });
    let said = said.await.map_err(|error| error.context(last))?;
    ensure!(said == "onehushkept", "the image, the secret or the volume has changed: {said:?}");
    // Saving the image reads all of its blobs.
    let saved = cluster.scratch().join("saved.tar");
    let save = ["image", "save", "-o", &saved.to_string_lossy(), "app:one"];
    let saved = Swarm::at(&node.dir, &save).run().await?;
    ensure!(saved.code == 0 || is_named(path, &saved.stderr) || told(cluster), "{}", saved.stderr);
    Ok(Start::Whole { named: saved.code != 0 || told(cluster) })
}

/// Whether `text` contains the file's name after a slash. The slash is required, since a word like `id` alone may
/// mean anything.
fn is_named(path: &Path, text: &str) -> bool {
    path.file_name().is_some_and(|name| text.contains(&format!("/{}", name.to_string_lossy())))
}

/// Flips a random bit of a file, but none in its trailing zeros. Returns the position of the bit.
fn flip(path: &Path, chance: &mut Chance) -> Result<u32> {
    let bytes = fs::read(path)?;
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(bytes.len(), |last| last + 1);
    let bit = chance.between(0, u32::try_from(used * 8)?.saturating_sub(1));
    let at = usize::try_from(bit / 8)?;
    let byte = bytes.get(at).context("an empty file")? ^ (1 << (bit % 8));
    fs::File::options().write(true).open(path)?.write_all_at(&[byte], u64::from(bit / 8))?;
    Ok(bit)
}

/// The files below `dir` whose content is relevant.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let (mut found, mut open) = (Vec::new(), vec![dir.to_owned()]);
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if PASSED_OVER.contains(&&name[..]) || name == UNPACKED {
                continue;
            }
            if entry.file_type()?.is_dir() {
                open.push(entry.path());
            } else if entry.metadata()?.len() > 0 {
                found.push(entry.path().strip_prefix(dir)?.to_owned());
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Copies a data directory with links, owners and devices, but without the reserved disk space.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    ensure!(copied.success(), "cp failed");
    fs::set_permissions(to, fs::Permissions::from_mode(0o700))?;
    match fs::remove_file(to.join("reserve")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}
