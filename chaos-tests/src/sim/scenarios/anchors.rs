//! Services with state or identity on nodes that are cut off. The observer's invariants S, V, Q and K do the
//! checks.

use std::time::Duration;

use anyhow::ensure;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::sleep;

use super::super::residents::Residents;
use super::super::run::Run;
use super::{until_exact, until_settled};

/// Each machine in turn is cut off for ten seconds, and one of its programs crashes meanwhile. Protects against a
/// second copy of a database, a start on empty data, the restart of a pinned task, and a node that waits for a
/// leader.
pub(super) fn cut_in_turn(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let world = run.cluster.world.clone();
        Residents::create(world.clone(), run.cluster.seed()).await?;
        until_exact(run, 20).await?;
        // Each machine may lead when its turn comes. The last one is then cut off again, as a follower.
        let all = run.cluster.numbers();
        for &number in all.iter().chain(all.last()) {
            let mut others = run.cluster.numbers();
            others.retain(|other| *other != number);
            run.cluster.partition(&[number], &others)?;
            sleep(Duration::from_secs(8)).await;
            let runtime = run.cluster.runtime(number)?;
            runtime.running().first().into_iter().for_each(|task| runtime.crash(*task, 1));
            sleep(Duration::from_secs(2)).await;
            run.cluster.heal();
            until_settled(run, 30).await?;
            until_exact(run, 30).await?;
        }
        for what in ["check: tasks that outlived a cut", "check: restarts without a leader"] {
            ensure!(world.counted(what) > 0, "\"{what}\" never happened");
        }
        run.settle().await
    }
    .boxed()
}
