//! Faults of links: delays, duplicated packets, and partial partitions in which only some nodes can reach a
//! majority. The scenario numbers refer to the catalogue of faults, which `chaos list` prints.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_net::sim::Link;
use tokio::time::sleep;

use super::super::converge::wait_until;
use super::super::run::Run;
use super::{
    create, goes_on, heal_and_settle, leader_of, others, running, until_exact, until_settled,
};

/// Minimum number of acknowledged writes during the fault, for the run to be meaningful.
const LEAST_WRITES: u64 = 5;

/// Runs clients for a while, with every link behaving like `link`.
async fn live_with(run: &mut Run, link: Link) -> anyhow::Result<()> {
    run.start_clients(4);
    sleep(run.chance.millis(500, 2000)).await;
    run.cluster.network.set_default_link(link);
    run.cluster.world.count("fault: links changed");
    goes_on(run, 30, LEAST_WRITES, &format!("over {link:?}")).await?;
    run.cluster.network.set_default_link(Link::LAN);
    until_settled(run, 30).await?;
    run.settle().await
}

/// Every link has a one-way delay of 200±100 ms.
pub(super) fn slow(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    let (delay, jitter) = (Duration::from_millis(100), Duration::from_millis(200));
    live_with(run, Link { delay, jitter, ..Link::LAN }).boxed()
}

/// Scenario 10 of the catalogue: a fifth of all datagrams are duplicated, and delays reorder the datagrams.
pub(super) fn replayed(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    let jitter = Duration::from_millis(40);
    live_with(run, Link { jitter, replay: 0.2, ..Link::LAN }).boxed()
}

/// Scenario 3 of the catalogue: each machine in turn is disconnected from all others.
pub(super) fn each_alone(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        for number in run.cluster.numbers() {
            let rest = others(run, &[number]);
            run.cluster.partition(&[number], &rest)?;
            run.cluster.world.count("fault: partition");
            sleep(run.chance.millis(1000, 6000)).await;
            run.cluster.heal();
            sleep(run.chance.millis(0, 1500)).await;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Running machines get new addresses one after the other. The cluster records the new addresses, and all tasks
/// keep running.
pub(super) fn readdressed(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let before = running(run);
        for number in run.cluster.numbers() {
            let (id, node) = (run.cluster.id(number)?, run.cluster.node(number)?);
            let addr =
                run.cluster.network.readdress(id).context("the machine is not on the network")?;
            node.core().relocate(addr);
            run.cluster.world.count("fault: address changed");
            sleep(run.chance.millis(0, 2000)).await;
        }
        let node = run.cluster.node(leader_of(run)?)?;
        let network = run.cluster.network.clone();
        wait_until(&run.cluster, "every address recorded", Duration::from_secs(10), || {
            let view = node.view();
            let moved = |id| network.address(id).map(|addr| addr.to_string());
            match view.nodes.values().find(|it| moved(it.id).as_ref() != Some(&it.status.addr)) {
                None => Ok(()),
                Some(stale) => {
                    Err(format!("{} is recorded with the address {}", stale.id, stale.status.addr))
                }
            }
        })
        .await?;
        ensure!(running(run) == before, "tasks were changed");
        run.settle().await
    }
    .boxed()
}

/// Scenario 13 of the catalogue: all machines are disconnected from each other for a while. No task may be
/// stopped. The critical moment is just after the links are restored, when a leader still considers all other
/// nodes down.
pub(super) fn dark(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let before = running(run);
        for number in run.cluster.numbers() {
            let rest = others(run, &[number]);
            run.cluster.partition(&[number], &rest)?;
        }
        run.cluster.world.count("fault: partition");
        sleep(run.chance.millis(2000, 60_000)).await;
        run.cluster.heal();
        until_settled(run, 30).await?;
        sleep(Duration::from_secs(10)).await;
        ensure!(running(run) == before, "tasks were changed");
        run.settle().await
    }
    .boxed()
}

/// Scenario 5 of the catalogue: the leader and another machine cannot reach each other.
pub(super) fn bridge(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        sleep(run.chance.millis(500, 2000)).await;
        let leading = leader_of(run)?;
        let rest = others(run, &[leading]);
        let Some(far) = run.chance.pick(&rest).copied() else { return Ok(()) };
        run.cluster.partition(&[leading], &[far])?;
        run.cluster.world.count("fault: partition");
        sleep(Duration::from_secs(5)).await;
        // All clients can wait for the far machine at once, until their deadline.
        goes_on(run, 30, 3 * (LEAST_WRITES + 1), "although a majority is connected").await?;
        heal_and_settle(run).await
    }
    .boxed()
}

/// Scenario 6 of the catalogue: each machine in a ring of five only reaches its neighbours.
pub(super) fn ring(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        sleep(run.chance.millis(500, 2000)).await;
        let mut ring = run.cluster.numbers();
        run.chance.shuffle(&mut ring);
        for at in 0..ring.len() {
            let across = [(at + 2) % ring.len(), (at + 3) % ring.len()];
            for far in across {
                run.cluster.cut(ring[at], ring[far])?;
            }
        }
        run.cluster.world.count("fault: partition");
        sleep(Duration::from_secs(25)).await;
        heal_and_settle(run).await
    }
    .boxed()
}

/// Scenario 7 of the catalogue: the leader's links to one machine fail and recover every second.
pub(super) fn flapping(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        let leading = leader_of(run)?;
        let rest = others(run, &[leading]);
        let Some(far) = run.chance.pick(&rest).copied() else { return Ok(()) };
        for _ in 0..20 {
            run.cluster.partition(&[leading], &[far])?;
            run.cluster.world.count("fault: partition");
            sleep(run.chance.millis(300, 700)).await;
            run.cluster.heal();
            sleep(run.chance.millis(300, 700)).await;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}
