//! Linearizable reads through a disconnected node. They must fail instead of returning old data.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use tokio::time::sleep;

use super::super::run::Run;
use super::{create, leader_of, new_leader, others, until_settled};

/// The pause between reads. A leader without contact to the other nodes steps down within this time.
const UNTIL_DEPOSED: Duration = Duration::from_secs(3);

/// The disconnected node misses a write. In the first round, the node is a follower. In the second round, the node
/// is a deposed leader that still considers itself the leader.
pub(super) fn cut_off(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let leader = leader_of(run)?;
        let follower = *others(run, &[leader]).first().context("there is no other node")?;
        for (at, victim) in [follower, leader].into_iter().enumerate() {
            let rest = others(run, &[victim]);
            run.cluster.partition(&[victim], &rest)?;
            run.cluster.world.count("fault: partition");
            new_leader(run, &rest, victim, 5).await?;
            create(run, &format!("written-meanwhile-{at}"), 1).await?;
            let newest = run.cluster.node(leader_of(run)?)?.view().revision;
            let cut_off = run.cluster.node(victim)?;
            for _ in 0..3 {
                if let Ok(revision) = cut_off.read_barrier().await {
                    let shown = cut_off.view().revision;
                    ensure!(
                        shown >= newest,
                        "L: isolated n{victim} read at {revision} and shows {shown}, older than {newest}"
                    );
                }
                sleep(UNTIL_DEPOSED).await;
            }
            run.cluster.heal();
            until_settled(run, 30).await?;
        }
        run.settle().await
    }
    .boxed()
}
