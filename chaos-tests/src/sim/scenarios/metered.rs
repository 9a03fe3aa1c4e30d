//! Workers with a metered link: switches of the link, and outages at either end.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Membership as _, Replica as _};
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::{NodeLink, NodeSpec, Reachability, Role};
use tokio::time::sleep;

use super::{agree, create, leader_of, running, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::run::Run;

const WORKER: u32 = 4;

/// No switch of the link moves a task. The worker follows a new leader, and is down after 90 s of silence.
pub(super) fn there_and_back(run: &mut Run) -> BoxFuture<'_, Result<()>> {
    async move {
        run.cluster.join(Role::Worker).await?;
        until_settled(run, 30).await?;
        create(run, "web", 4).await?;
        until_exact(run, 20).await?;
        let (tasks, id) = (running(run), run.cluster.id(WORKER)?);
        for link in [NodeLink::Metered, NodeLink::Normal, NodeLink::Metered] {
            set_link(run, id, link).await?;
            stays(run, 7, true).await?;
            let is_fed = run.cluster.node(1)?.consensus().learners.contains(&id);
            ensure!(is_fed == link.is_normal(), "a {link} node is a learner: {is_fed}");
        }
        ensure!(running(run) == tasks, "a switch of the link has moved a task");

        let dead = leader_of(run)?;
        run.cluster.kill(dead, Kill::Process).await?;
        run.cluster.boot(dead).await?;
        until_settled(run, 40).await?;
        stays(run, 40, false).await?;
        has_leader(run, WORKER)?;

        // The last heartbeat is up to 25 s old.
        run.cluster.partition(&[WORKER], &[1, 2, 3])?;
        stays(run, 64, false).await?;
        ensure!(
            run.cluster.node(WORKER)?.heard().len() == 1,
            "the worker counts on nodes that it cannot reach"
        );
        ensure!(stays(run, 28, false).await.is_err(), "the worker is not down after 90 s");
        run.cluster.heal();
        until_settled(run, 60).await?;
        run.settle().await
    }
    .boxed()
}

/// The only manager has only a metered worker, and so no follower. Its long outage moves no task.
pub(super) fn hub_outage(run: &mut Run) -> BoxFuture<'_, Result<()>> {
    async move {
        create(run, "web", 2).await?;
        until_exact(run, 20).await?;
        let (tasks, id) = (running(run), run.cluster.id(2)?);
        set_link(run, id, NodeLink::Metered).await?;
        sleep(Duration::from_secs(60)).await;
        has_leader(run, 2)?;
        run.cluster.kill(1, Kill::Process).await?;
        sleep(run.chance.millis(900_000, 1_100_000)).await;
        run.cluster.boot(1).await?;
        sleep(Duration::from_secs(150)).await;
        has_leader(run, 2)?;
        ensure!(running(run) == tasks, "the outage has moved a task");
        run.settle().await
    }
    .boxed()
}

async fn set_link(run: &mut Run, id: NodeId, link: NodeLink) -> Result<()> {
    let spec = NodeSpec { link, ..run.cluster.node(1)?.view().nodes[&id].spec.clone() };
    agree(run, Op::UpdateNode { id, version: None, spec, drain_deadline: None }).await?;
    Ok(())
}

fn has_leader(run: &Run, worker: u32) -> Result<()> {
    let silence = run.cluster.node(worker)?.consensus().leader_silent;
    ensure!(silence < Some(Duration::from_secs(2)), "the worker misses its leader: {silence:?}");
    Ok(())
}

/// Requires that the worker stays ready, and optionally that all nodes keep hearing each other.
async fn stays(run: &Run, seconds: u32, all_hear: bool) -> Result<()> {
    let (id, first, worker) =
        (run.cluster.id(WORKER)?, run.cluster.node(1)?, run.cluster.node(WORKER)?);
    for _ in 0..10 * seconds {
        sleep(Duration::from_millis(100)).await;
        ensure!(
            first.view().nodes[&id].status.reachability == Reachability::Ready,
            "the worker is down"
        );
        let heard = [&first, &worker].map(|it| it.heard().len());
        ensure!(!all_hear || heard == [4, 4], "a manager and the worker hear only {heard:?} nodes");
    }
    Ok(())
}
