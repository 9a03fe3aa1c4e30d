//! Scenario 50 of the catalogue: a majority of the managers is lost, the survivor continues alone, and the lost
//! managers return.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::id::TaskId;
use swarm_node::recovery::epoch;
use tokio::time::{Instant, sleep};

use super::{create, running, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::settled;
use crate::sim::faults::leader;
use crate::sim::run::Run;

/// Time limit for the remaining nodes to follow the surviving manager, and for the lost managers to learn that the
/// recovery has excluded them.
const KNOWN_WITHIN: Duration = Duration::from_secs(70);

/// Two of three managers are lost. The survivor and the workers continue without restarting a task. When the lost
/// managers return, they are fenced: they learn that the cluster has continued without them, and stop
/// participating.
pub(super) fn majority_lost(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        run.start_clients(3);
        sleep(run.chance.millis(500, 4000)).await;
        run.stop_clients().await?;
        until_settled(run, 30).await?;
        // Let the survivor catch up. A recovery loses the records that the survivor does not have, by design.
        sleep(Duration::from_secs(3)).await;
        let mut managers: Vec<u32> = run.cluster.numbers().into_iter().take(3).collect();
        run.chance.shuffle(&mut managers);
        let (survivor, lost) = (managers[0], [managers[1], managers[2]]);
        let stay = |(number, _): &(u32, TaskId)| !lost.contains(number);
        let before: BTreeSet<_> = running(run).into_iter().filter(stay).collect();
        run.cluster.kill_together(&lost.map(|number| (number, Kill::Power))).await?;
        sleep(run.chance.millis(0, 5000)).await;
        run.cluster.kill(survivor, Kill::Process).await?;
        run.cluster.recover(survivor)?;
        run.cluster.boot(survivor).await?;
        followed(run, survivor).await?;
        let now = running(run);
        ensure!(
            before.is_subset(&now),
            "a task on a surviving node was restarted: {before:?} {now:?}"
        );
        create(run, "later", 3).await?;
        until_exact(run, 30).await?;
        come_back(run, survivor, lost).await?;
        run.settle().await
    }
    .boxed()
}

/// Waits until all running nodes follow `survivor`.
pub(super) async fn followed(run: &mut Run, survivor: u32) -> anyhow::Result<()> {
    let end = Instant::now() + KNOWN_WITHIN;
    loop {
        run.cluster.restart_on_request().await?;
        run.cluster.world.check()?;
        let alone = leader(&run.cluster) == Some(survivor);
        match settled(&run.cluster) {
            Ok(()) if alone => return Ok(()),
            found => ensure!(Instant::now() < end, "not all nodes follow the survivor: {found:?}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// The lost managers return, are fenced, and stay fenced after a restart.
async fn come_back(run: &mut Run, survivor: u32, lost: [u32; 2]) -> anyhow::Result<()> {
    for number in lost {
        run.cluster.boot(number).await?;
        let dir = run.cluster.node(number)?.core().data_dir.clone();
        let end = Instant::now() + KNOWN_WITHIN;
        while epoch::fence(&dir)?.is_none() {
            run.cluster.world.check()?;
            ensure!(Instant::now() < end, "n{number} does not know that it was excluded");
            sleep(Duration::from_millis(50)).await;
        }
        run.cluster.restart_on_request().await?;
    }
    sleep(run.chance.millis(5000, 20_000)).await;
    ensure!(leader(&run.cluster) == Some(survivor), "the survivor does not lead any more");
    for number in lost {
        let node = run.cluster.node(number)?;
        let core = node.core();
        let reason = core.standing.fence.clone().context("the node is not fenced")?;
        ensure!(reason.contains("leave --force"), "the fence does not say how to rejoin: {reason}");
        ensure!(
            !core.consensus.gate().lets_records_in(),
            "n{number} participates although it is fenced"
        );
        run.cluster.world.count("check: fenced");
        // A real daemon stops its tasks when its node is fenced. The simulation stops them here with a power cut.
        run.cluster.kill(number, Kill::Power).await?;
    }
    Ok(())
}
