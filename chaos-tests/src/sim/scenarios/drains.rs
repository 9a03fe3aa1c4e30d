//! Drained nodes: tasks move off a drained node if another node accepts them.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::node::Availability;
use tokio::time::sleep;

use super::super::converge::wait_until;
use super::super::run::Run;
use super::{agree, busy_follower, create, leader_of, running, until_exact};

/// How long the test checks that tasks stay unchanged while no node accepts tasks.
const STAY: Duration = Duration::from_secs(70);

pub(super) async fn set(
    run: &mut Run,
    number: u32,
    availability: Availability,
) -> anyhow::Result<()> {
    let id = run.cluster.id(number)?;
    let view = run.cluster.node(leader_of(run)?)?.view();
    let mut spec = view.nodes.get(&id).context("the node is not a member")?.spec.clone();
    spec.availability = availability;
    agree(run, Op::UpdateNode { id, version: None, spec, drain_deadline: None }).await?;
    Ok(())
}

/// A drained node soon loses its tasks and gets no new tasks.
pub(super) fn one(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 10).await?;
        until_exact(run, 10).await?;
        let number = busy_follower(run)?;
        set(run, number, Availability::Drain).await?;
        wait_until(&run.cluster, "no tasks on the drained node", Duration::from_secs(30), || {
            let left = running(run).iter().filter(|(machine, _)| *machine == number).count();
            if left == 0 { Ok(()) } else { Err(format!("{left} tasks still run there")) }
        })
        .await?;
        until_exact(run, 10).await?;
        create(run, "more", 10).await?;
        until_exact(run, 10).await?;
        let here = running(run).iter().filter(|(machine, _)| *machine == number).count();
        ensure!(here == 0, "a drained node got tasks");
        set(run, number, Availability::Active).await?;
        run.settle().await
    }
    .boxed()
}

/// If all nodes are drained, their tasks keep running. A task that exits is not replaced until a node accepts
/// tasks again.
pub(super) fn all(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        let numbers = run.cluster.numbers();
        for number in &numbers {
            set(run, *number, Availability::Drain).await?;
        }
        // Some tasks may have been moving between nodes when the last node was drained. Their replacements start
        // despite the drain, so wait for them.
        sleep(Duration::from_secs(5)).await;
        let before = running(run);
        ensure!(
            before.len() == 6,
            "only {} of 6 tasks still run after all nodes were drained",
            before.len()
        );
        sleep(STAY).await;
        ensure!(running(run) == before, "tasks changed although no node accepts tasks");
        let (number, task) =
            *run.chance.pick(&before.iter().collect::<Vec<_>>()).context("no task runs")?;
        run.cluster.runtime(*number)?.crash(*task, 1);
        run.cluster.world.count("fault: task crashed");
        sleep(STAY).await;
        let left = running(run);
        ensure!(
            left.len() == 5 && left.is_subset(&before),
            "the running tasks are {left:?}, not the other five"
        );
        let open = *run.chance.pick(&numbers).context("the cluster has no nodes")?;
        set(run, open, Availability::Active).await?;
        until_exact(run, 30).await?;
        let elsewhere = running(run).iter().filter(|(machine, _)| *machine != open).count();
        ensure!(elsewhere == 0, "{elsewhere} tasks still run on drained nodes");
        run.settle().await
    }
    .boxed()
}
