//! Tests three cases: other nodes follow a recovery, two recoveries conflict, and a recovery or backup is refused.
//!
//! A recovery lets a surviving manager continue after most voters are lost, and begins the cluster's next epoch.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Partition, Swarm, spec, wait_until};
use swarm_model::node::Role;
use swarm_native::types::{Info, NodeEntry, Written};

use crate::support::{LONG, SOON, fails};

async fn info_says(
    cluster: &Cluster,
    number: usize,
    what: &str,
    is: fn(&Info) -> bool,
) -> Result<()> {
    wait_until(what, LONG, async || {
        let info = cluster.nodes()[number].info().await.ok()?;
        is(&info).then_some(())
    })
    .await
}

fn left_out(info: &Info) -> bool {
    info.quarantine.as_ref().is_some_and(|why| why.contains("left out"))
}

fn rivals(info: &Info) -> bool {
    info.rival.as_ref().is_some_and(|why| why.contains("two recoveries"))
}

#[test]
async fn a_manager_that_still_runs_follows_the_survivor_without_restarting_tasks() -> Result<()> {
    let mut cluster = Cluster::start(5, 0).await?;
    let web = spec::service("web", 10, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    cluster.settled().await?;
    let before = programs(&cluster, "web")?;
    for lost in [2, 3, 4] {
        cluster.node(lost).lose_machine()?;
    }
    let dir = cluster.nodes()[0].dir.clone();
    wait_until("the survivor has noticed that the others are lost", SOON, async || {
        let shown = Swarm::at(&dir, &["recover"]).run().await.ok()?;
        shown.stdout.contains("3 of 5 lost").then_some(())
    })
    .await?;
    let done = Swarm::at(&dir, &["recover", "--yes"]).run().await?;
    ensure!(done.code == 0 && done.stdout.contains("`swarm ca --rotate`"), "{done:?}");
    // Only one of the two managers votes, since two voters would tolerate no failure.
    info_says(&cluster, 1, "the kept manager follows", |info| {
        info.epoch == 2 && info.quarantine.is_none() && info.leader.is_some()
    })
    .await?;
    cluster.client(1).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    for lost in [2, 3, 4] {
        cluster.node(lost).restart()?;
    }
    for lost in [2, 3, 4] {
        info_says(
            &cluster,
            lost,
            "a lost manager that returns is kept out of the cluster",
            left_out,
        )
        .await?;
    }
    wait_until("all tasks run on the remaining nodes", LONG, async || {
        let now = programs(&cluster, "web").ok()?;
        (now.len() == 10 && now.iter().all(|it| it.node < 2)).then_some(())
    })
    .await?;
    let after = programs(&cluster, "web")?;
    let kept = before.iter().filter(|it| it.node < 2);
    for program in kept {
        ensure!(after.contains(program), "{program:?} was restarted: {after:?}");
    }
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await?;
    ensure!(nodes.len() == 2, "{} nodes are members", nodes.len());
    Ok(())
}

#[test(needs(NFT))]
async fn two_independent_recoveries_stay_separate_and_report_each_other() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    cluster.settled().await?;
    cluster.node(2).lose_machine()?;
    let [one, other] = [0, 1].map(|number| cluster.nodes()[number].addr);
    let cut = Partition::between(&[one], &[other])?;
    for survivor in [0, 1] {
        let dir = cluster.nodes()[survivor].dir.clone();
        wait_until("the survivor has noticed that the others are unreachable", SOON, async || {
            let shown = Swarm::at(&dir, &["recover"]).run().await.ok()?;
            shown.stdout.contains("2 of 3 lost").then_some(())
        })
        .await?;
        Swarm::at(&dir, &["recover", "--yes"]).run().await?.ok()?;
        let name = format!("of{survivor}");
        let config = spec::config(&name, b"1")?;
        cluster.client(survivor).post::<Written>("/v1/configs/create", &config).await?;
    }
    drop(cut);
    for (survivor, theirs) in [(0, "of1"), (1, "of0")] {
        info_says(&cluster, survivor, "the rival is reported", rivals).await?;
        let said = Swarm::at(&cluster.nodes()[survivor].dir, &["status"]).run().await?.ok()?;
        ensure!(said.contains("Rival:") && said.contains("leave --force"), "status said {said}");
        let mut client = cluster.client(survivor);
        let nodes: Vec<NodeEntry> = client.get("/v1/nodes").await?;
        ensure!(nodes.len() == 1, "the survivor's cluster has {} members", nodes.len());
        let mixed = client.get::<serde_json::Value>(&format!("/v1/configs/{theirs}")).await;
        ensure!(mixed.is_err(), "the clusters were merged");
    }
    // The clusters are never merged automatically, so a user has to decide which one continues.
    let dir = cluster.nodes()[1].dir.clone();
    Swarm::at(&dir, &["leave", "--force"]).run().await?.ok()?;
    cluster.node(1).ended().await?;
    let token = cluster.token(Role::Manager).await?;
    let (addr, to) = (other.to_string(), one.to_string());
    let join = ["join", "--foreground", "--listen-addr", &addr, "--advertise-addr", &addr];
    cluster.node(1).spawn(&[&join[..], &["--token", &token, &to]].concat())?;
    info_says(&cluster, 1, "the node is a member of the other cluster", |info| {
        info.epoch == 2 && info.rival.is_none() && info.nodes == 2
    })
    .await
}

#[test]
async fn impossible_and_repeated_recoveries_are_refused_with_the_reason() -> Result<()> {
    let mut cluster = Cluster::start(3, 1).await?;
    cluster.settled().await?;
    let dirs: Vec<_> = cluster.nodes().iter().map(|node| node.dir.clone()).collect();
    let force = ["init", "--force-new-cluster"];
    fails(&Swarm::at(&dirs[0], &force).run().await?, 4, "a daemon runs")?;
    let nowhere = cluster.scratch().join("nowhere");
    let absent = Swarm::at(&nowhere, &force).run().await?;
    ensure!(absent.code != 0 && absent.stderr.contains("no node"), "{absent:?}");
    ensure!(!nowhere.exists(), "a refused command made a directory");
    for lost in [1, 2] {
        cluster.node(lost).lose_machine()?;
    }
    let worker = Swarm::at(&dirs[3], &["recover", "--yes"]).run().await?;
    ensure!(worker.code != 0 && worker.stderr.contains("manager"), "{worker:?}");
    cluster.node(3).stop().await?;
    let worker = Swarm::at(&dirs[3], &force).run().await?;
    ensure!(worker.code != 0 && worker.stderr.contains("no CA key"), "{worker:?}");
    cluster.node(3).restart()?;

    wait_until("the survivor has noticed that the others are lost", SOON, async || {
        let shown = Swarm::at(&dirs[0], &["recover"]).run().await.ok()?;
        shown.stdout.contains("2 of 3 lost").then_some(())
    })
    .await?;
    let yes = || Swarm::at(&dirs[0], &["recover", "--yes"]);
    let (first, second) = (yes(), yes());
    let (first, second) = tokio::join!(first.run(), second.run());
    ensure!(first?.code == 0 || second?.code == 0, "no recovery succeeded");
    let info = cluster.nodes()[0].info().await?;
    ensure!(info.epoch == 2, "epoch {} after two concurrent recoveries", info.epoch);
    fails(&yes().run().await?, 4, "has a quorum")
}

#[test]
async fn a_stopped_manager_of_a_healthy_cluster_is_started_without_a_recovery() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    cluster.settled().await?;
    let dir = cluster.nodes()[0].dir.clone();
    let nobody = format!("unix://{}", cluster.scratch().join("nobody.sock").display());
    cluster.node(0).stop().await?;
    let elsewhere = Swarm::at(&dir, &["--host", &nobody, "recover", "--yes"]).run().await?;
    ensure!(
        elsewhere.code == 5,
        "--host named another node, but this one was recovered: {elsewhere:?}"
    );
    fails(&Swarm::at(&dir, &["recover", "--yes"]).run().await?, 4, "has a quorum")?;
    cluster.client(1).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    for number in 0..3 {
        info_says(&cluster, number, "all nodes continue without a recovery", |info| {
            info.epoch == 1 && info.quarantine.is_none() && info.nodes == 3 && info.leader.is_some()
        })
        .await?;
    }
    Ok(())
}

#[test]
async fn a_stopped_survivor_is_started_and_keeps_the_other_running_manager() -> Result<()> {
    let mut cluster = Cluster::start(5, 0).await?;
    cluster.settled().await?;
    for lost in [2, 3, 4] {
        cluster.node(lost).lose_machine()?;
    }
    cluster.node(0).stop().await?;
    let dir = cluster.nodes()[0].dir.clone();
    let shown = Swarm::at(&dir, &["recover", "--format", "json"]).run().await?.ok()?;
    let report: serde_json::Value = serde_json::from_str(&shown)?;
    let count = |what: &str| report[what].as_array().map(Vec::len);
    ensure!(count("Kept") == Some(2) && count("Lost") == Some(3), "the report is {shown}");
    // Wait until the survivor reports that it is waiting for the lost majority.
    info_says(&cluster, 0, "the node waits for a majority", |info| {
        info.quarantine.is_some() && info.epoch == 1
    })
    .await?;
    Swarm::at(&dir, &["recover", "--yes"]).run().await?.ok()?;
    for number in [0, 1] {
        info_says(&cluster, number, "both managers are in the next epoch", |info| {
            info.epoch == 2 && info.quarantine.is_none() && info.leader.is_some()
        })
        .await?;
    }
    Ok(())
}

#[test]
async fn stopped_manager_is_made_the_only_one_by_force() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let web = spec::service("web", 6, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    cluster.settled().await?;
    let before: BTreeSet<i32> =
        programs(&cluster, "web")?.iter().filter(|it| it.node == 0).map(|it| it.pid).collect();
    for lost in [1, 2] {
        cluster.node(lost).lose_machine()?;
    }
    cluster.node(0).stop().await?;
    cluster.node(0).spawn(&["init", "--force-new-cluster", "--foreground"])?;
    cluster.node(0).serving().await?;
    info_says(&cluster, 0, "the node leads the next epoch", |info| {
        info.epoch == 2 && info.leader == Some(info.node_id) && info.nodes == 1
    })
    .await?;
    cluster.converged(0, "web", LONG).await?;
    let after: BTreeSet<i32> = programs(&cluster, "web")?.iter().map(|it| it.pid).collect();
    ensure!(before.is_subset(&after), "{before:?} became {after:?}");
    Ok(())
}

#[test]
async fn damaged_backups_wrong_passphrases_and_full_directories_restore_nothing() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    cluster.client(0).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    let scratch = cluster.scratch().to_owned();
    let (dir, path) = (cluster.nodes()[0].dir.clone(), |name: &str| scratch.join(name));
    let text = |name: &str| path(name).display().to_string();
    fs::write(path("right"), "correct horse\n")?;
    fs::write(path("wrong"), "battery\n")?;
    let (right, wrong) = (text("right"), text("wrong"));
    let (locked, plain) = (text("locked"), text("plain"));
    let create = ["backup", "create"];
    let with = ["--passphrase-file", &right, &locked];
    Swarm::at(&dir, &[&create[..], &with[..]].concat()).run().await?.ok()?;
    Swarm::at(&dir, &[&create[..], &["--plain", &plain]].concat()).run().await?.ok()?;
    let neither = Swarm::at(&dir, &[&create[..], &[&text("neither")]].concat()).run().await?;
    ensure!(neither.code == 2 && !path("neither").exists(), "{neither:?}");
    let over = Swarm::at(&dir, &[&create[..], &["--plain", &plain]].concat()).run().await?;
    ensure!(over.code != 0, "an existing backup was overwritten");

    let new = cluster.add_place()?.dir.clone();
    let restore = |options: &[&str]| Swarm::at(&new, &[&["backup", "restore"], options].concat());
    fails(&restore(&["--passphrase-file", &wrong, &locked]).run().await?, 2, "passphrase")?;
    for (file, key) in [(&locked, Some(&right)), (&plain, None)] {
        let whole = fs::read(file)?;
        let damaged = text("damaged");
        let mut key: Vec<&str> = key.map(|key| vec!["--passphrase-file", key]).unwrap_or_default();
        key.push(&damaged);
        for at in (0..whole.len()).step_by(whole.len() / 16) {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x20;
            fs::write(&damaged, bytes)?;
            let refused = restore(&key).run().await?;
            ensure!(refused.code != 0, "the changed byte {at} of {} was not noticed", whole.len());
            ensure!(refused.stderr.contains("nothing was restored"), "{at}: {}", refused.stderr);
        }
        fs::write(&damaged, &whole[..whole.len() / 2])?;
        fails(&restore(&key).run().await?, 1, "is incomplete")?;
    }
    ensure!(!new.join("node.json").exists(), "something was restored");
    let occupied = ["backup", "restore", &plain];
    let refused = Swarm::at(&dir, &occupied).run().await?;
    ensure!(refused.code != 0, "a node's directory was overwritten");
    let info = cluster.nodes()[0].info().await.context("the existing node does not answer")?;
    ensure!(info.epoch == 1, "the existing node is in epoch {}", info.epoch);
    Ok(())
}
