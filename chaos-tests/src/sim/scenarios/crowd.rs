//! A large cluster: nodes join, tasks start, and a tenth of the machines and then the leader lose power. No other
//! node may be recorded as down.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::id::NodeId;
use swarm_model::node::{Reachability, Role};
use tokio::time::sleep;

use super::updates::leading_view;
use super::{create, leader_of, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

const MANAGERS: u32 = 3;
const FOUND_WITHIN: Duration = Duration::from_secs(20);

/// Grows a cluster of three managers to `NODES` nodes.
pub(super) fn loses_a_tenth<const NODES: u32>(run: &mut Run) -> BoxFuture<'_, Result<()>> {
    grow_and_lose(run, NODES).boxed()
}

async fn grow_and_lose(run: &mut Run, nodes: u32) -> Result<()> {
    for _ in MANAGERS..nodes {
        run.cluster.join(Role::Worker).await?;
    }
    until_settled(run, 60).await?;
    let before = leading_view(run)?;
    create(run, "crowd", nodes / 4).await?;
    until_exact(run, 10).await?;
    let gossiped = run.cluster.node(1)?.core().gossip.statuses().take();
    ensure!(gossiped.iter().all(|(_, map)| map.len() == 1), "task statuses were gossiped");

    let mut dead = BTreeSet::new();
    lose(run, (10..=nodes).step_by(10).collect(), &mut dead).await?;
    let leader = leader_of(run)?;
    lose(run, vec![leader], &mut dead).await?;
    sleep(Duration::from_secs(5)).await;
    for node in leading_view(run)?.nodes.values().filter(|node| !dead.contains(&node.id)) {
        let name = &node.description.hostname;
        ensure!(
            before.nodes.get(&node.id) == Some(node),
            "the record of the healthy {name} changed"
        );
    }
    run.settle().await
}

async fn lose(run: &mut Run, numbers: Vec<u32>, dead: &mut BTreeSet<NodeId>) -> Result<()> {
    for number in numbers {
        dead.insert(run.cluster.id(number)?);
        run.cluster.kill(number, Kill::Power).await?;
    }
    let (run, dead) = (&*run, &*dead);
    wait_until(&run.cluster, "the dead nodes are down", FOUND_WITHIN, || {
        let view = leading_view(run).map_err(|error| error.to_string())?;
        let down = view.nodes.values().filter(|it| it.status.reachability == Reachability::Down);
        let down: BTreeSet<NodeId> = down.map(|node| node.id).collect();
        if down == *dead { Ok(()) } else { Err(format!("{} of {} are", down.len(), dead.len())) }
    })
    .await?;
    until_exact(run, 30).await
}
