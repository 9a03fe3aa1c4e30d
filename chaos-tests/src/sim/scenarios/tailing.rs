//! Clusters with more nodes than the leader replicates to. The remaining nodes read the log from a replica, run
//! tasks like all nodes, and lose nothing when that replica fails.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Membership as _, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::node::Role;
use tokio::time::sleep;

use super::{agree, create, goes_on, leader_of, others, running, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::faults::leader;
use crate::sim::run::Run;

/// The leader's group: the voters and the learners.
fn fed(run: &Run) -> anyhow::Result<BTreeSet<NodeId>> {
    let status = run.cluster.node(leader_of(run)?)?.core().consensus.status_now();
    Ok(status.voters.union(&status.learners).copied().collect())
}

/// The machines outside the group.
fn apart(run: &Run) -> anyhow::Result<Vec<u32>> {
    let fed = fed(run)?;
    let mut apart = Vec::new();
    for number in run.cluster.numbers() {
        if !fed.contains(&run.cluster.id(number)?) {
            apart.push(number);
        }
    }
    Ok(apart)
}

/// Each member of the leader's group is killed once. This includes leaders, and members that serve the log to
/// nodes outside the group. Meanwhile, new tasks start on the nodes outside the group, and the clients keep
/// running.
pub(super) fn sources_die(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        until_settled(run, 30).await?;
        let tailing = apart(run)?;
        ensure!(tailing.len() == 3, "the machines outside the group are {tailing:?}, not three");
        let mut group = others(run, &tailing);
        run.chance.shuffle(&mut group);
        for (round, number) in (1..).zip(group) {
            let how = if run.chance.percent(50) { Kill::Power } else { Kill::Process };
            run.cluster.kill(number, how).await?;
            let service = create(run, &format!("web-{round}"), 14).await?;
            run_on(run, service, &tailing).await?;
            goes_on(run, 8, 10, &format!("without n{number}")).await?;
            run.cluster.boot(number).await?;
            until_settled(run, 30).await?;
            ensure!(apart(run)? == tailing, "the restart changed the group");
        }
        run.settle().await
    }
    .boxed()
}

/// Waits until all machines in `numbers` run a task of `service`.
async fn run_on(run: &Run, service: ServiceId, numbers: &[u32]) -> anyhow::Result<()> {
    let what = format!("tasks on {numbers:?}");
    wait_until(&run.cluster, &what, Duration::from_secs(20), || {
        let leading = leader(&run.cluster).ok_or("there is no leader")?;
        let view = run.cluster.node(leading).map_err(|error| error.to_string())?.view();
        let really = running(run);
        let is_there = |number: &&u32| {
            let mut here = really.iter().filter(|(on, _)| on == *number);
            here.any(|(_, id)| view.tasks.get(id).is_some_and(|task| task.service == service))
        };
        let idle: Vec<_> = numbers.iter().filter(|number| !is_there(number)).collect();
        if idle.is_empty() {
            Ok(())
        } else {
            Err(format!("machines {idle:?} run no task of the service"))
        }
    })
    .await
}

/// The leader replicates to a group of limited size. A worker that is promoted to manager displaces another node
/// from the group. A node that leaves the cluster frees a place in the group. A node that returns after a long
/// downtime stays outside the group.
pub(super) fn places_change_hands(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(4);
        create(run, "web", 16).await?;
        until_settled(run, 30).await?;
        let tailing = apart(run)?;
        let [promoted, away, ..] = tailing[..] else {
            anyhow::bail!("too few machines are outside the group: {tailing:?}")
        };
        run.cluster.kill(away, Kill::Power).await?;
        promote(run, promoted).await?;
        wait_until(
            &run.cluster,
            "the new manager is in the group",
            Duration::from_secs(30),
            || {
                let apart = apart(run).map_err(|error| error.to_string())?;
                if apart.contains(&promoted) {
                    Err(format!("the machines outside the group are {apart:?}"))
                } else {
                    Ok(())
                }
            },
        )
        .await?;
        goes_on(run, 30, 100, "with one more manager").await?;
        run.cluster.boot(away).await?;
        until_settled(run, 30).await?;
        ensure!(apart(run)?.len() == 3, "the returned worker took a place in the group");

        let leaving = worker_with_a_place(run)?;
        let node = run.cluster.node(leaving)?;
        let id = node.core().id;
        let left = node.leave(Actor { node: id, uid: Some(0), user: None }, false).await;
        left.with_context(|| format!("n{leaving} leaves"))?;
        run.cluster.bury(leaving).await?;
        until_settled(run, 30).await?;
        ensure!(apart(run)?.len() == 2, "no machine took the place of the one that left");
        sleep(run.chance.millis(0, 2000)).await;
        run.settle().await
    }
    .boxed()
}

async fn promote(run: &mut Run, number: u32) -> anyhow::Result<()> {
    let id = run.cluster.id(number)?;
    let view = run.cluster.node(leader_of(run)?)?.view();
    let mut spec = view.nodes.get(&id).context("the node is not a member")?.spec.clone();
    spec.role = Role::Manager;
    agree(run, Op::UpdateNode { id, version: None, spec, drain_deadline: None }).await?;
    Ok(())
}

fn worker_with_a_place(run: &Run) -> anyhow::Result<u32> {
    let (fed, view) = (fed(run)?, run.cluster.node(leader_of(run)?)?.view());
    let is_worker = |id: &NodeId| view.nodes.get(id).is_some_and(|it| it.spec.role == Role::Worker);
    let numbers = run.cluster.numbers().into_iter();
    let mut found = numbers.filter(|number| {
        run.cluster.id(*number).is_ok_and(|id| fed.contains(&id) && is_worker(&id))
    });
    found.next().context("the group has no worker")
}
