//! Scenarios in which the disks of one cluster hold different histories, that is, different committed log records.
//! A history diverges when copies of the machines run separately, or when a majority loses committed records.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::meta::Revision;
use swarm_net::rpc::Method;
use swarm_node::recovery::loss::Loss;
use tokio::time::{Instant, sleep};

use super::lost_replicas::{quarantined, until_well};
use super::{leader_of, others, until_settled};
use crate::sim::cluster::{Cluster, Kill};
use crate::sim::converge::wait_until;
use crate::sim::faults::leader;
use crate::sim::run::Run;
use crate::sim::workload::{Settled, write_config};

/// Time limit for a machine to report that its records differ from the majority's records.
const TOLD_WITHIN: Duration = Duration::from_secs(30);
/// Time limit for the remaining machines to apply all existing records after one machine is killed.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(30);

/// The cluster was copied while it was stopped or running, and the copies ran as a separate cluster. The disk of
/// one copy then replaces the disk of an original machine.
pub(super) fn disk_of_a_clone(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 3000)).await;
        let victim = take_disk_of_a_clone(run).await?;
        until_well(run).await?;
        let loss = run.cluster.node(victim)?.loss().cloned();
        ensure!(loss.is_some(), "n{victim} does not report its diverged history");
        run.settle().await
    }
    .boxed()
}

/// Runs copies of all machines as a separate cluster. Then replaces the disk of one machine with the disk of that
/// machine's copy. Returns the number of the machine.
pub(in crate::sim) async fn take_disk_of_a_clone(run: &mut Run) -> anyhow::Result<u32> {
    let numbers = run.cluster.numbers();
    let stopped = run.chance.percent(50);
    if stopped {
        let all: Vec<_> = numbers.iter().map(|number| (*number, Kill::Process)).collect();
        run.cluster.kill_together(&all).await?;
    }
    let copies = run.cluster.copy_all()?;
    if stopped {
        for number in &numbers {
            run.cluster.boot(*number).await?;
        }
    }
    let writes = run.chance.between(1, 30);
    let mut copies = run.cluster.run_apart(copies, writes).await?;
    let victim = *run.chance.pick(&numbers).context("there is no machine")?;
    kill_replaceable(&mut run.cluster, victim).await?;
    // Either the machine starts while the others are running, or all machines start together.
    let mut starting = vec![victim];
    if run.chance.percent(50) {
        let rest: Vec<_> = others(run, &[victim]).into_iter().map(|it| (it, Kill::Power)).collect();
        run.cluster.kill_together(&rest).await?;
        starting.extend(rest.into_iter().map(|(number, _)| number));
        run.chance.shuffle(&mut starting);
    }
    run.cluster
        .restore(victim, copies.remove(&victim).context("the machine has no copy of its disk")?)?;
    for number in starting {
        run.cluster.boot(number).await?;
    }
    Ok(victim)
}

/// Two machines with different histories: neither can continue until the third machine is back.
pub(super) fn one_against_one(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(2);
        sleep(run.chance.millis(500, 3000)).await;
        let copies = run.cluster.copy_all()?;
        let writes = run.chance.between(1, 30);
        let mut copies = run.cluster.run_apart(copies, writes).await?;
        let mut numbers = run.cluster.numbers();
        run.chance.shuffle(&mut numbers);
        let (foreign, original, late) = (numbers[0], numbers[1], numbers[2]);
        kill_replaceable(&mut run.cluster, foreign).await?;
        // Kill only the process of `original`. After a power cut, `original` would not know which of its last
        // records were committed.
        run.cluster.kill_together(&[(original, Kill::Process), (late, Kill::Power)]).await?;
        run.cluster.restore(
            foreign,
            copies.remove(&foreign).context("the machine has no copy of its disk")?,
        )?;
        run.cluster.boot(foreign).await?;
        run.cluster.boot(original).await?;
        sleep(run.chance.millis(10_000, 30_000)).await;
        ensure!(
            leader(&run.cluster).is_none(),
            "a leader was elected although no history has a majority"
        );
        let waiting = quarantined(&run.cluster);
        ensure!(
            waiting.len() == 2 && waiting.iter().all(|(_, why)| why.contains("swarm recover")),
            "the nodes do not say what they wait for: {waiting:?}"
        );
        run.cluster.boot(late).await?;
        until_well(run).await?;
        ensure!(
            run.cluster.node(foreign)?.loss().is_some(),
            "the node with the foreign history reports no lost records"
        );
        run.settle().await
    }
    .boxed()
}

/// See [`majority_goes_back`].
pub(super) fn majority_went_back(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        majority_goes_back(run).await?;
        run.settle().await
    }
    .boxed()
}

/// A majority loses committed records. One voter gets an old copy of its disk, and forms a majority with voters
/// that were off when the records were committed. The remaining voters still have the records. These voters are
/// then restarted or reconnected, and must report the records as lost. The caller must not run other writes during
/// this function.
pub(in crate::sim) async fn majority_goes_back(run: &mut Run) -> anyhow::Result<()> {
    // A new cluster may still be adding voters, and a majority of the first ones is none of all.
    until_well(run).await?;
    write(run, "before").await?;
    until_settled(run, 30).await?;
    let leading = leader_of(run)?;
    let voters = run.cluster.node(leading)?.core().consensus.status_now().voters;
    let world = run.cluster.world.clone();
    let mut back: Vec<u32> = voters.iter().filter_map(|voter| world.number(*voter)).collect();
    back.retain(|number| *number != leading);
    run.chance.shuffle(&mut back);
    back.truncate(voters.len() / 2 + 1);
    let Some((&old, late)) = back.split_first() else { return Ok(()) };
    let late: Vec<_> = late.iter().map(|number| (*number, Kill::Process)).collect();
    run.cluster.kill_together(&late).await?;
    let copy = run.cluster.copy(old)?;
    let first = write(run, "acknowledged").await?;
    let mut last = first;
    for number in 0..run.chance.between(0, 20) {
        last = write(run, &format!("acknowledged-{number}")).await?;
    }
    // Give the nodes time to write the commit position to disk.
    sleep(run.chance.millis(100, 2000)).await;
    let holders = others(run, &back);
    let runs_on = run.chance.percent(75);
    if runs_on {
        run.cluster.partition(&holders, &back)?;
        run.cluster.kill(old, Kill::Power).await?;
    } else {
        let mut dying: Vec<_> = holders.iter().map(|number| (*number, Kill::Process)).collect();
        dying.push((old, Kill::Power));
        run.cluster.kill_together(&dying).await?;
    }
    world.went_back(&holders);
    run.cluster.restore(old, copy)?;
    for number in &back {
        run.cluster.boot(*number).await?;
    }
    for number in 0..run.chance.between(1, 20) {
        // The write may fail if it goes through a disconnected machine.
        drop(write_config(&world, &mut run.chance, &format!("meanwhile-{number}")).await);
    }
    if runs_on {
        heal_beside_older_programs(run).await?;
    } else {
        for number in &holders {
            run.cluster.boot(*number).await?;
        }
    }
    let loss = until_told(run, leading).await?;
    ensure!(loss.from <= first && loss.to >= last, "{loss:?} does not cover {first} to {last}");
    world.count("fault: a majority went back");
    until_well(run).await
}

/// Waits until a machine reports which of its records are lost.
async fn until_told(run: &mut Run, number: u32) -> anyhow::Result<Loss> {
    let end = Instant::now() + TOLD_WITHIN;
    loop {
        run.cluster.restart_on_request().await?;
        run.cluster.world.check()?;
        if let Some(loss) = run.cluster.node(number)?.loss().cloned() {
            return Ok(loss);
        }
        ensure!(Instant::now() < end, "acknowledged writes are lost, and no node reports it");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Restores all links. In most runs, the nodes at first behave like version 0.1.0, which cannot compare logs.
/// During that time, the only protection against a diverged history is that a node refuses to truncate committed
/// records.
async fn heal_beside_older_programs(run: &mut Run) -> anyhow::Result<()> {
    let older = run.chance.percent(70);
    let numbers = run.cluster.numbers();
    let ids = numbers.into_iter().map(|number| run.cluster.id(number));
    let ids = ids.collect::<anyhow::Result<Vec<_>>>()?;
    for id in &ids {
        run.cluster.network.set_known(*id, Method::RaftOutline, !older);
    }
    run.cluster.heal();
    if older {
        sleep(run.chance.millis(3000, 10_000)).await;
    }
    for id in ids {
        run.cluster.network.set_known(id, Method::RaftOutline, true);
    }
    Ok(())
}

async fn write(run: &mut Run, name: &str) -> anyhow::Result<Revision> {
    let world = run.cluster.world.clone();
    match write_config(&world, &mut run.chance, name).await {
        Settled::Applied(at, _) => Ok(at),
        other => anyhow::bail!("the write of {name} was not applied: {other:?}"),
    }
}

/// Kills a machine whose disk will be lost, and waits until the other machines have applied every record that
/// existed at that moment.
pub(in crate::sim) async fn kill_replaceable(
    cluster: &mut Cluster,
    number: u32,
) -> anyhow::Result<()> {
    let newest = |cluster: &Cluster| {
        let up = cluster.world.up();
        let last = up.iter().map(|(_, up)| up.node.core().consensus.status_now().last_log);
        last.max().unwrap_or_default()
    };
    let had = newest(cluster);
    cluster.kill(number, Kill::Power).await?;
    wait_until(cluster, "all other nodes have the records", CAUGHT_UP_WITHIN, || {
        for (number, up) in cluster.world.up() {
            let status = up.node.core().consensus.status_now();
            if status.leader.is_none() || status.applied < had {
                return Err(format!("n{number} has applied only {} of {had}", status.applied));
            }
        }
        Ok(())
    })
    .await
}
