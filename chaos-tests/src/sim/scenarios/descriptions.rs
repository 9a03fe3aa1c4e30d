//! A delayed node description: the description from a node's previous process is committed after the description
//! from the node's current process.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::command::Op;
use swarm_model::id::Incarnation;

use super::{leader_of, others, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

/// A node restarts and opens its session. Then the node description from the previous process is committed. The
/// leader must close the session, so that the agent reconnects and sends its description again. Nothing else would
/// correct the stale description.
pub(super) fn delayed(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let victim = *others(run, &[leader_of(run)?]).last().context("there is no other node")?;
        let id = run.cluster.id(victim)?;
        let earlier = run.cluster.node(victim)?.core().incarnation;
        run.cluster.kill(victim, Kill::Process).await?;
        run.cluster.boot(victim).await?;
        until_settled(run, 30).await?;

        let node = run.cluster.node(victim)?.core().clone();
        let leader = run.cluster.node(leader_of(run)?)?.core().clone();
        let is_recorded = |wanted: Incarnation| match leader
            .consensus
            .view()
            .nodes
            .get(&id)
            .map(|node| node.status.incarnation)
        {
            Some(recorded) if recorded == wanted => Ok(()),
            other => Err(format!("the record of n{victim} has the incarnation {other:?}")),
        };
        let (is_current, limit) = (|| is_recorded(node.incarnation), Duration::from_secs(10));
        wait_until(&run.cluster, "the new process is recorded", limit, is_current).await?;

        let (description, addr) = (node.description.clone(), node.addr().to_string());
        let op = Op::DescribeNode { id, incarnation: earlier, description, addr };
        leader.consensus.propose(&leader.own_command(op)).await?.outcome?;
        ensure!(
            is_recorded(earlier).is_ok(),
            "the stale description was not recorded, so the run proves nothing"
        );
        wait_until(&run.cluster, "the record is corrected", limit, is_current).await?;
        drop((node, leader));
        run.settle().await
    }
    .boxed()
}
