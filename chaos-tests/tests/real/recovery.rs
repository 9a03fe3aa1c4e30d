//! A majority is lost forever: the survivor continues, a backup is restored, and the lost nodes are fenced. A
//! fenced node is excluded from the cluster when it returns.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::{Program, programs};
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_model::node::Role;
use swarm_native::types::{Info, NodeEntry, Written};

use crate::support::{LONG, SOON, fails};

/// Waits until a node reports that it was excluded.
async fn fenced(cluster: &Cluster, number: usize) -> Result<()> {
    wait_until("the old node knows that it was excluded", LONG, async || {
        let info: Info = cluster.nodes()[number].info().await.ok()?;
        info.quarantine.filter(|why| why.contains("left out") && why.contains("leave --force"))
    })
    .await
    .map(drop)
}

fn on(programs: &[Program], node: usize) -> Vec<i32> {
    let mut pids: Vec<_> = programs.iter().filter(|it| it.node == node).map(|it| it.pid).collect();
    pids.sort_unstable();
    pids
}

#[test]
async fn a_survivor_continues_alone_without_restarting_tasks_and_fences_the_lost_managers()
-> Result<()> {
    let mut cluster = Cluster::start(3, 1).await?;
    let web = spec::service("web", 8, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let refused = Swarm::at(&dir, &["recover", "--yes"]).run().await?;
    fails(&refused, 4, "has a quorum")?;
    cluster.settled().await?;

    let before = programs(&cluster, "web")?;
    for lost in [1, 2] {
        cluster.node(lost).lose_machine()?;
    }
    let unasked = Swarm::at(&dir, &["recover"]).run().await?;
    fails(&unasked, 2, "--yes")?;
    ensure!(unasked.stdout.contains("2 of 3 lost"), "the report is {}", unasked.stdout);
    let said = Swarm::at(&dir, &["recover", "--yes"]).run().await?.ok()?;
    ensure!(said.contains("continues as epoch 2"), "recover said {said}");
    cluster.client(0).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    wait_until(
        "the worker joins the new epoch, and the tasks of the lost managers run on other nodes",
        LONG,
        async || {
            let now = programs(&cluster, "web").ok()?;
            let worker: Info = cluster.nodes()[3].info().await.ok()?;
            (now.len() == 8 && worker.epoch == 2 && worker.quarantine.is_none()).then_some(())
        },
    )
    .await?;
    let after = programs(&cluster, "web")?;
    for kept in [0, 3] {
        let (before, after) = (on(&before, kept), on(&after, kept));
        ensure!(before.iter().all(|pid| after.contains(pid)), "{before:?} became {after:?}");
    }

    for lost in [1, 2] {
        cluster.node(lost).restart()?;
        fenced(&cluster, lost).await?;
    }
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await?;
    ensure!(nodes.len() == 2, "{} nodes are members", nodes.len());
    let old = cluster.nodes()[1].dir.clone();
    Swarm::at(&old, &["leave", "--force"]).run().await?.ok()?;
    ensure!(!old.join("node.json").exists(), "the fenced node did not leave");
    Ok(())
}

#[test]
async fn a_restored_backup_replaces_the_cluster_and_fences_its_managers() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let web = spec::service("web", 4, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let secret = cluster.scratch().join("secret");
    fs::write(&secret, "correct horse battery\n")?;
    let file = cluster.scratch().join("cluster.swarmbak");
    let (secret, file) = (secret.display().to_string(), file.display().to_string());
    let dir = cluster.nodes()[0].dir.clone();
    let make = ["backup", "create", "--passphrase-file", &secret, &file];
    let said = Swarm::at(&dir, &make).run().await?.ok()?;
    ensure!(said.contains("encrypted") && said.contains("1 services"), "create said {said}");
    let before = on(&programs(&cluster, "web")?, 1);
    let place = cluster.add_place()?;
    let (addr, new) = (place.addr.to_string(), place.dir.clone());
    let unlocked = ["backup", "restore", "--passphrase-file", &secret];
    let early = [&unlocked[..], &["--advertise-addr", &addr, &file]].concat();
    fails(&Swarm::at(&new, &early).run().await?, 4, "with its leader at")?;
    cluster.node(0).lose_machine()?;

    let locked = Swarm::at(&new, &["backup", "restore", &file]).run().await?;
    fails(&locked, 2, "encrypted")?;
    let bytes = fs::read(&file)?;
    let altered = cluster.scratch().join("altered.swarmbak");
    let mut wrong = bytes.clone();
    *wrong.last_mut().context("the backup is empty")? ^= 1;
    fs::write(&altered, wrong)?;
    let altered = altered.display().to_string();
    let refused = Swarm::at(&new, &[&unlocked[..], &[&altered]].concat()).run().await?;
    ensure!(refused.code != 0 && refused.stderr.contains("nothing was restored"), "{refused:?}");

    let here = ["--foreground", "--listen-addr", &addr, "--advertise-addr", &addr, &file];
    cluster.node(2).spawn(&[&unlocked[..], &here[..]].concat())?;
    cluster.node(2).serving().await?;
    wait_until("the log warns about the former managers", SOON, async || {
        let said = fs::read_to_string(cluster.nodes()[2].log_file()).ok()?;
        let of_tasks = said.contains("Their tasks may still run beside the replacements here");
        (of_tasks && said.contains("`swarm ca --rotate`")).then_some(())
    })
    .await?;
    wait_until("the worker joins the new epoch and all tasks run", LONG, async || {
        let worker: Info = cluster.nodes()[1].info().await.ok()?;
        let now = programs(&cluster, "web").ok()?;
        (worker.epoch == 2 && worker.quarantine.is_none() && now.len() == 4).then_some(())
    })
    .await?;
    let after = on(&programs(&cluster, "web")?, 1);
    ensure!(before.iter().all(|pid| after.contains(pid)), "{before:?} became {after:?}");
    // The restored cluster accepts new nodes with its previous certificate authority.
    let said =
        Swarm::at(&new, &["join-token", Role::Worker.to_string().as_str(), "-q"]).run().await?;
    ensure!(said.ok()?.starts_with("SWMTKN"), "no join token");
    cluster.node(0).restart()?;
    fenced(&cluster, 0).await?;
    Box::pin(restores_again(&mut cluster, &unlocked, &file)).await
}

/// Restores `file` a second time, after the worker has followed the first restore on machine 2.
async fn restores_again(cluster: &mut Cluster, restore: &[&str], file: &str) -> Result<()> {
    let place = cluster.add_place()?;
    let (addr, dir) = (place.addr.to_string(), place.dir.clone());
    let here = ["--foreground", "--listen-addr", &addr, "--advertise-addr", &addr, file];
    let words = [restore, &here[..]].concat();
    fails(&Swarm::at(&dir, &words).run().await?, 4, "with its leader at")?;
    cluster.node(2).lose_machine()?;
    cluster.node(3).spawn(&words)?;
    wait_until("the worker follows the second restore", LONG, async || {
        let worker: Info = cluster.nodes()[1].info().await.ok()?;
        (worker.epoch == 3 && worker.quarantine.is_none()).then_some(())
    })
    .await
}
