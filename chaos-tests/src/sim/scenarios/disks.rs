//! Disks that fail. A daemon must exit at once after a failed sync. Everything that the daemon acknowledged before
//! the failure must survive later power cuts.

use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_state::store::disk::{Fault, FaultKind};
use tokio::time::sleep;

use super::super::cluster::Kill;
use super::super::converge::wait_until;
use super::super::run::Run;
use super::{create, until_exact, until_settled};

/// Time limit for a daemon to exit after its disk is set to fail one of the next syncs.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

/// Scenario 32 of the catalogue: a write or sync of a table fails, and then the power fails several times.
pub(super) fn failing(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        run.start_clients(4);
        for _ in 0..8 {
            let numbers = run.cluster.numbers();
            let number = *run.chance.pick(&numbers).context("there is no machine")?;
            let kind = if run.chance.percent(50) { FaultKind::Sync } else { FaultKind::Write };
            let fault = Fault { kind, after: run.chance.between(0, 30) };
            run.cluster.world.count("fault: disk error");
            run.cluster.world.note(&format!("n{number}: {fault:?}"));
            run.cluster.disk(number)?.inject(fault);
            match kind {
                FaultKind::Sync => until_ended(run, number).await?,
                // A failed write leaves the table intact, so the daemon may continue.
                FaultKind::Write | FaultKind::Read => sleep(run.chance.millis(100, 3000)).await,
            }
            for _ in 0..run.chance.between(1, 3) {
                run.cluster.world.count("fault: power cut");
                run.cluster.kill(number, Kill::Power).await?;
                sleep(run.chance.millis(0, 1500)).await;
                run.cluster.boot(number).await?;
                sleep(run.chance.millis(0, 200)).await;
            }
            until_settled(run, 30).await?;
        }
        run.settle().await
    }
    .boxed()
}

async fn until_ended(run: &mut Run, number: u32) -> anyhow::Result<()> {
    // Workers write little to disk, so create a service, which causes writes to every table.
    let extra = run.chance.wide();
    create(run, &format!("extra-{extra:x}"), 5).await?;
    let node = run.cluster.node(number)?;
    wait_until(&run.cluster, "the daemon exits after a disk error", ENDS_WITHIN, || {
        let core = node.core();
        match core.standing.broken_disk.is_cancelled()
            || core.consensus.status_now().fault.is_some()
        {
            true => Ok(()),
            false => Err(format!("the daemon of n{number} still runs")),
        }
    })
    .await
}
