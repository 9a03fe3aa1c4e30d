//! Tests nodes that were off until their certificates expired, and nodes with wrong clocks.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{ClockLeftovers, Cluster, Swarm, spec, wait_until, wrong_clock};
use swarm_model::node::Reachability;
use swarm_native::types::{NodeEntry, Written};

use crate::reboots::booted;
use crate::support::{LONG, SOON, create};

/// Starts the daemons of some nodes with a clock that is off by the offset `by`.
fn start(
    cluster: &mut Cluster,
    numbers: &[usize],
    by: &str,
    leftovers: &mut ClockLeftovers,
) -> Result<()> {
    for number in numbers {
        let node = cluster.node(*number);
        node.set_environment(wrong_clock(by).unwrap_or_default());
        node.restart()?;
        leftovers.of(node.pid());
    }
    Ok(())
}

/// Waits until the node `number` reports `ready` nodes as ready, and then commits a change.
async fn works(cluster: &Cluster, number: usize, ready: usize, change: &str) -> Result<()> {
    let mut client = cluster.client(number);
    wait_until(&format!("{ready} nodes are ready"), LONG, async || {
        let nodes: Vec<NodeEntry> = client.get("/v1/nodes").await.ok()?;
        let is_ready = |it: &&NodeEntry| it.node.status.reachability == Reachability::Ready;
        (nodes.iter().filter(is_ready).count() == ready).then_some(())
    })
    .await?;
    client.post::<Written>("/v1/configs/create", &spec::config(change, b"1")?).await?;
    Ok(())
}

#[test(needs(FAKETIME))]
async fn nodes_that_were_off_for_100_days_come_back_except_a_removed_one() -> Result<()> {
    let mut leftovers = ClockLeftovers::default();
    let mut cluster = Cluster::start(2, 2).await?;
    let removed = cluster.nodes()[3].info().await?.node_id;
    for number in [1, 2, 3] {
        cluster.node(number).kill()?;
    }
    cluster.node(0).kill()?;
    // The managers start first, since they have to commit the removal before the removed node connects.
    start(&mut cluster, &[0, 1], "+100d", &mut leftovers)?;
    works(&cluster, 0, 2, "managers").await?;
    let dir = cluster.nodes()[0].dir.clone();
    let id = removed.to_string();
    Swarm::at(&dir, &["node", "rm", "--force", &id]).run().await?.ok()?;
    start(&mut cluster, &[2, 3], "+100d", &mut leftovers)?;
    works(&cluster, 0, 3, "all").await?;
    let gone = cluster.nodes()[3].dir.join("node.json");
    wait_until("the removed node empties its directory", SOON, async || {
        (!gone.exists()).then_some(())
    })
    .await?;
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await?;
    ensure!(nodes.iter().all(|it| it.node.id != removed), "the removed node is a member again");
    Ok(())
}

#[test(needs(FAKETIME))]
async fn a_worker_that_was_off_for_100_days_follows_a_restored_backup() -> Result<()> {
    let later = wrong_clock("+100d").context("no libfaketime")?;
    let mut leftovers = ClockLeftovers::default();
    let mut cluster = Cluster::start(1, 1).await?;
    works(&cluster, 0, 2, "before").await?;
    cluster.settled().await?;
    let secret = cluster.scratch().join("secret");
    fs::write(&secret, "correct horse battery\n")?;
    let file = cluster.scratch().join("cluster.swarmbak");
    let (secret, file) = (secret.display().to_string(), file.display().to_string());
    let (dir, addr) = (cluster.nodes()[0].dir.clone(), cluster.nodes()[0].addr);
    let make = ["backup", "create", "--passphrase-file", &secret, &file];
    Swarm::at(&dir, &make).run().await?.ok()?;
    cluster.node(1).kill()?;
    cluster.node(0).lose_machine()?;

    // The new machine has the address of the lost manager.
    let new = cluster.add_place()?;
    new.addr = addr;
    new.set_environment(later);
    let addr = addr.to_string();
    let restore = ["backup", "restore", "--passphrase-file", &secret];
    let here = ["--foreground", "--listen-addr", &addr, "--advertise-addr", &addr, &file];
    new.spawn(&[&restore[..], &here[..]].concat())?;
    leftovers.of(new.pid());
    new.serving().await?;
    start(&mut cluster, &[1], "+100d", &mut leftovers)?;
    wait_until("the worker follows", LONG, async || {
        let worker = cluster.nodes()[1].info().await.ok()?;
        (worker.epoch == 2 && worker.quarantine.is_none()).then_some(())
    })
    .await?;
    works(&cluster, 2, 2, "restored").await
}

#[test(needs(FAKETIME))]
async fn a_single_node_that_was_off_for_100_days_comes_back() -> Result<()> {
    let mut leftovers = ClockLeftovers::default();
    let mut cluster = Cluster::start(1, 0).await?;
    cluster.node(0).kill()?;
    start(&mut cluster, &[0], "+100d", &mut leftovers)?;
    works(&cluster, 0, 1, "alone").await
}

#[test(needs(FAKETIME))]
async fn nodes_with_clocks_behind_the_newest_certificate_keep_running() -> Result<()> {
    let mut leftovers = ClockLeftovers::default();
    let mut cluster = Cluster::start(2, 1).await?;
    // All clocks start out behind, as on boards without a battery-backed clock. Then one clock is corrected.
    for number in 0..3 {
        cluster.node(number).kill()?;
    }
    for (number, by) in [(0, "-3h"), (1, "@1970-01-01 00:01:00"), (2, "-2h")] {
        start(&mut cluster, &[number], by, &mut leftovers)?;
    }
    works(&cluster, 0, 3, "behind").await?;
    cluster.node(2).kill()?;
    start(&mut cluster, &[2], "+0", &mut leftovers)?;
    works(&cluster, 2, 3, "set").await
}

#[test(needs(ROOT, FAKETIME))]
async fn a_worker_that_boots_alone_starts_its_tasks_with_an_expired_certificate_or_in_1970()
-> Result<()> {
    let mut leftovers = ClockLeftovers::default();
    let mut cluster = Cluster::start(1, 1).await?;
    create(&cluster, &spec::service("web", 4, &spec::STAYS)?).await?;
    cluster.converged(0, "web", SOON).await?;
    let running = |cluster: &Cluster| {
        programs(cluster, "web").map(|all| all.iter().filter(|it| it.node == 1).count())
    };
    let wanted = running(&cluster)?;
    ensure!(wanted > 0, "nothing runs on the worker");
    cluster.node(0).lose_machine()?;
    let id = cluster.scratch().join("boot_id");
    for (boot, by) in [(2, "+100d"), (3, "@1970-01-01 00:01:00")] {
        cluster.node(1).lose_machine()?;
        wait_until("the programs are gone", SOON, async || {
            (running(&cluster).ok()? == 0).then_some(())
        })
        .await?;
        fs::write(&id, format!("5f2d4f2c-6f0e-4a63-9f0b-00000000000{boot}\n"))?;
        cluster.node(1).wrap(booted(&id.display().to_string()));
        start(&mut cluster, &[1], by, &mut leftovers)?;
        wait_until(&format!("the tasks run with the clock {by}"), SOON, async || {
            (running(&cluster).ok()? == wanted).then_some(())
        })
        .await?;
    }
    Ok(())
}
