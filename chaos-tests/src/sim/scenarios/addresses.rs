//! Machines that get new addresses while they are off, and find each other through a machine that kept its
//! address.

use std::time::Duration;

use anyhow::ensure;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::node::Role;
use tokio::time::sleep;

use super::until_settled;
use crate::sim::cluster::Kill;
use crate::sim::run::Run;

/// A node joins, and the existing nodes lose power before they have recorded that the join is committed. The
/// existing nodes then get new addresses and start once while the new node is unreachable. At their next start,
/// the existing nodes must still know the new node's address, although their replicas do not list the new node.
pub(super) fn newest_stays(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let moving = run.cluster.numbers();
        let all = |how| moving.iter().map(|number| (*number, how)).collect::<Vec<_>>();
        let role = if run.chance.percent(50) { Role::Manager } else { Role::Worker };
        let newest = run.cluster.join(role).await?;
        until_settled(run, 30).await?;
        run.cluster.kill_together(&all(Kill::Power)).await?;
        run.cluster.partition(&[newest], &moving)?;
        let (id, mut outdated) = (run.cluster.id(newest)?, 0);
        for number in &moving {
            run.cluster.move_machine(*number)?;
            run.cluster.boot(*number).await?;
            outdated += u32::from(!run.cluster.node(*number)?.view().nodes.contains_key(&id));
        }
        ensure!(outdated > 0, "all replicas list the new node, so the run shows nothing");
        sleep(Duration::from_secs(1)).await;
        run.cluster.kill_together(&all(Kill::Process)).await?;
        run.cluster.heal();
        for number in &moving {
            run.cluster.boot(*number).await?;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}
