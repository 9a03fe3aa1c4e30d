//! The first steps of a user, with real commands.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_chaos::real::{Block, Swarm, processes, wait_until};
use swarm_native::types::Info;

use crate::support::{SOON, fails};

/// A temporary directory for the data directories of nodes. Dropping the value kills these nodes.
struct Nodes {
    scratch: tempfile::TempDir,
}

impl Nodes {
    fn dir(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if let Err(error) = processes::kill_all(self.scratch.path()) {
            tracing::error!(%error, "processes may be left");
        }
    }
}

async fn swarm(dir: &Path, line: &str) -> Result<String> {
    let words: Vec<_> = line.split(' ').collect();
    Swarm::at(dir, &words).run().await?.ok().with_context(|| format!("swarm {line}"))
}

/// The `zone` label of each node, by node id.
async fn zones(dir: &Path) -> Result<BTreeMap<String, String>> {
    let ids = swarm(dir, "node ls -q").await?;
    let mut zones = BTreeMap::new();
    for id in ids.split_whitespace() {
        let zone = format!("node inspect {id} --format {{{{.Spec.Labels.zone}}}}");
        zones.insert(id.to_owned(), swarm(dir, &zone).await?.trim().to_owned());
    }
    Ok(zones)
}

async fn info(dir: &Path) -> Result<Info> {
    let shown = swarm(dir, "info").await?;
    serde_json::from_str(&shown).with_context(|| format!("swarm info said {shown}"))
}

#[test]
async fn a_user_starts_a_cluster_that_survives_the_loss_of_its_leader() -> Result<()> {
    let nodes = Nodes { scratch: tempfile::Builder::new().prefix("swarm-").tempdir()? };
    let [a, b, c] = ["A", "B", "C"].map(|name| nodes.dir(name));
    let block = Block::take();
    let first = block.ip(0)?;

    let said = swarm(&a, &format!("init --advertise-addr {first}")).await?;
    ensure!(said.matches("swarm join --token SWMTKN-1-").count() == 2, "init said {said}");
    let token = swarm(&a, "join-token manager -q").await?;
    for (number, dir) in [(1, &b), (2, &c)] {
        let own = block.node(number)?;
        let join = format!("join --token {} --listen-addr {own} {first}:2377", token.trim());
        swarm(dir, &join).await?;
    }
    let create = [
        "service",
        "create",
        "--name",
        "web",
        "--replicas",
        "6",
        "--runtime",
        "process",
        "--",
        "/bin/sh",
        "-c",
        "while :; do date; sleep 1; done",
    ];
    Swarm::at(&a, &create).run().await?.ok()?;
    let shown = swarm(&b, "service ps web").await?;
    ensure!(shown.matches("Running").count() >= 6, "service ps shows {shown}");
    let shown = swarm(&c, "service ls").await?;
    ensure!(shown.contains("6/6"), "service ls shows {shown}");
    wait_until("the logs have lines of all tasks", SOON, async || {
        let lines = swarm(&c, "service logs web").await.ok()?;
        (1..=6).all(|slot| lines.contains(&format!("web.{slot}"))).then_some(())
    })
    .await?;

    wait_until("three voters", SOON, async || info(&c).await.ok().filter(|it| it.voter)).await?;
    wait_until("three voters", SOON, async || info(&b).await.ok().filter(|it| it.voter)).await?;
    let leader = info(&b).await?.leader.context("no leader")?;
    let mut all = Vec::new();
    for dir in [&a, &b, &c] {
        all.push((info(dir).await?, dir));
    }
    let (dead, _) = all.iter().find(|(it, _)| it.node_id == leader).context("no such node")?;
    let (_, alive) = all.iter().find(|(it, _)| it.node_id != leader).context("no other node")?;
    processes::signal(i32::try_from(dead.daemon_pid)?, Signal::KILL)?;
    swarm(alive, "service scale web=9").await?;
    // The tasks of the dead node count as running until the node is known to be down. Then they are replaced.
    wait_until("all nine tasks run", SOON, async || {
        swarm(alive, "service ls").await.ok().filter(|shown| shown.contains("9/9"))
    })
    .await?;
    wait_until("the dead node is shown as down", Duration::from_secs(30), async || {
        swarm(alive, "node ls").await.ok().filter(|shown| shown.contains("Down"))
    })
    .await?;
    swarm(alive, "service rm web").await?;
    swarm(alive, "status").await?;
    Ok(())
}

#[test]
async fn managers_join_with_their_zones_and_the_requested_number_votes() -> Result<()> {
    let nodes = Nodes { scratch: tempfile::Builder::new().prefix("swarm-").tempdir()? };
    let [a, b, c, d] = ["A", "B", "C", "D"].map(|name| nodes.dir(name));
    let block = Block::take();
    let first = block.ip(0)?;
    swarm(&a, &format!("init --advertise-addr {first} --max-voters 1 --label zone=a")).await?;
    let token = swarm(&a, "join-token manager -q").await?;
    for (number, dir, zone) in [(1, &b, "b"), (2, &c, "c")] {
        let (own, token) = (block.node(number)?, token.trim());
        let line = format!("--label zone={zone} --listen-addr {own} {first}:2377");
        swarm(dir, &format!("join --token {token} {line}")).await?;
    }
    let zones: Vec<_> = zones(&a).await?.into_values().collect();
    ensure!(["a", "b", "c"].iter().all(|zone| zones.iter().any(|it| it == zone)), "{zones:?}");

    let voters = async |dir: &Path| info(dir).await.ok().filter(|it| it.voter);
    let token = swarm(&a, "join-token worker -q").await?;
    let line = ["join", "--token", token.trim(), "--label", "zone=a", "--listen-addr"];
    let (own, manager) = (block.node(3)?.to_string(), format!("{first}:2377"));
    let refused = Swarm::at(&d, &[&line[..], &[&own, &manager]].concat()).run().await?;
    fails(&refused, 1, "a worker cannot set its own node labels")?;
    ensure!(!d.exists(), "a refused join left its directory");

    ensure!(
        voters(&b).await.is_none() && voters(&c).await.is_none(),
        "more than one manager votes"
    );
    swarm(&b, "update --max-voters 3").await?;
    for dir in [&b, &c] {
        wait_until("all three managers vote", SOON, async || voters(dir).await).await?;
    }
    fails(&Swarm::at(&a, &["update", "--max-voters", "2"]).run().await?, 2, "1, 3, 5 or 7")
}

/// Stops the daemon in `dir`. Its tasks keep running.
async fn stop(dir: &Path) -> Result<()> {
    let pid = info(dir).await?.daemon_pid;
    processes::signal(i32::try_from(pid)?, Signal::TERM)?;
    let program = format!("/proc/{pid}/exe");
    let ended = async || std::fs::read_link(&program).is_err().then_some(());
    wait_until("the daemon exits", SOON, ended).await
}

#[test]
async fn a_named_node_is_drained_started_again_and_removed_while_it_is_stopped() -> Result<()> {
    let nodes = Nodes { scratch: tempfile::Builder::new().prefix("swarm-").tempdir()? };
    let [a, b] = ["A", "B"].map(|name| nodes.dir(name));
    let block = Block::take();
    let (first, own) = (block.ip(0)?, block.node(1)?);
    swarm(&a, &format!("init --name edge-1 --advertise-addr {first}")).await?;
    let token = swarm(&a, "join-token worker -q").await?;
    let join = format!("--token {} --listen-addr {own} {first}:2377", token.trim());
    swarm(&b, &format!("join --name edge-2 {join}")).await?;
    swarm(&a, "service create --name web --replicas 4 --runtime process -- /bin/sleep 86400")
        .await?;
    let said = swarm(&a, "node drain edge-2").await?;
    ensure!(said.contains("Drained: no task runs on edge-2"), "drain said {said}");

    stop(&a).await?;
    let id = swarm(&a, "start").await?;
    ensure!(swarm(&a, "start").await? == id, "a second start replaced the running daemon");
    let shown = swarm(&a, "service ls").await?;
    ensure!(shown.contains("4/4"), "service ls shows {shown}");

    stop(&a).await?;
    fails(&Swarm::at(&a, &["leave"]).run().await?, 5, "add --force")?;
    let said = swarm(&a, "leave --force").await?;
    ensure!(said.contains(&format!("swarm node rm {}`", id.trim())), "leave said {said}");
    ensure!(std::fs::read_dir(&a)?.next().is_none(), "the directory is not empty");
    fails(&Swarm::at(&a, &["start"]).run().await?, 3, "there is no node in")
}
