//! Scenario 70 of the catalogue: a removed manager recovers the cluster from its old disk, and so founds a rival
//! cluster with a newer epoch. Then a new manager joins the original cluster.

use std::time::Duration;

use anyhow::ensure;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Membership as _;
use swarm_model::command::Op;
use swarm_model::node::Role;
use swarm_node::recovery::epoch;
use tokio::time::sleep;

use super::{agree, create, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

/// Time for the members to come into contact with the removed manager.
const MET_WITHIN: Duration = Duration::from_secs(70);

/// No member follows the removed manager. This includes a member that missed the removal, and a member that joins
/// later.
pub(super) fn takes_over_nobody(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 5).await?;
        until_exact(run, 10).await?;
        let (absent, founder) = (2, run.chance.between(3, 5));
        run.cluster.kill_together(&[(absent, Kill::Process), (founder, Kill::Power)]).await?;
        agree(run, Op::RemoveNode { id: run.cluster.id(founder)?, force: true }).await?;
        run.cluster.recover(founder)?;
        run.cluster.boot_unobserved(founder).await?;
        sleep(run.chance.millis(0, 5000)).await;
        // This node missed the removal, so its replica still lists the removed manager.
        run.cluster.boot(absent).await?;
        sleep(run.chance.millis(0, 5000)).await;
        run.cluster.join(Role::Manager).await?;
        let reported = || {
            let mut up = run.cluster.world.up().into_iter();
            let is_reported = up.any(|(_, up)| up.node.facts().rival.is_some());
            is_reported.then_some(()).ok_or_else(|| "no member reports the rival".to_owned())
        };
        wait_until(&run.cluster, "a report of the other cluster", MET_WITHIN, reported).await?;
        sleep(run.chance.millis(10_000, 20_000)).await;
        for (number, up) in run.cluster.world.up() {
            let core = up.node.core();
            let is_fenced = epoch::fence(&core.data_dir)?.is_some();
            ensure!(
                !is_fenced && !core.standing.restart.is_cancelled(),
                "n{number} obeys the removed manager"
            );
        }
        until_settled(run, 30).await?;
        create(run, "later", 3).await?;
        run.cluster.bury(founder).await?;
        run.settle().await
    }
    .boxed()
}
