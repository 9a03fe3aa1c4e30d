//! Scenarios in which managers join, leave, fail or are promoted. `one_seven_one` is the simulated counterpart of
//! scenario 45 in `chaos-tests/src/catalogue/members.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Membership as _, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::cluster::ClusterSpec;
use swarm_model::command::Op;
use swarm_model::node::{Availability, NodeSpec, Role};
use tokio::time::{sleep, timeout};

use super::{agree, goes_on, leader_of, new_leader, others, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::{settled, wait_until};
use crate::sim::faults::leader;
use crate::sim::run::Run;

/// Maximum number of voters of a cluster.
const MOST: u32 = 7;

/// Under load, the cluster grows from one manager to seven, loses three managers for a while, and then shrinks
/// back to one manager.
pub(super) fn one_seven_one(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(5);
        let view = run.cluster.node(1)?.view();
        let spec = view.cluster.as_ref().context("the cluster was not founded")?.spec.clone();
        agree(
            run,
            Op::UpdateCluster { version: None, spec: ClusterSpec { max_voters: MOST, ..spec } },
        )
        .await?;
        for managers in 2..=MOST {
            run.cluster.join(Role::Manager).await?;
            run.cluster.world.count("fault: member joined");
            votes(run, managers).await?;
        }
        three_of_seven_die(run).await?;
        let mut leaving = run.cluster.numbers();
        run.chance.shuffle(&mut leaving);
        let stays = leaving.pop().context("there is no other node")?;
        for (gone, number) in (1..).zip(leaving) {
            leave(run, number).await?;
            votes(run, MOST - gone).await?;
        }
        ensure!(leader_of(run)? == stays, "n{stays} is the only node and does not lead");
        goes_on(run, 5, 20, "with the last node").await?;
        run.settle().await
    }
    .boxed()
}

/// A cluster has one manager and two workers. Both workers are promoted, and the first manager fails right
/// afterwards. A promoted node may become the leader before it has the managers' keys. The new leader then gets
/// the keys later from the first manager.
pub(super) fn promoted_and_alone(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        let first = leader_of(run)?;
        for number in others(run, &[first]) {
            let (id, role) = (run.cluster.id(number)?, Role::Manager);
            let (availability, labels) = (Availability::Active, BTreeMap::new());
            let spec = NodeSpec {
                role,
                availability,
                labels,
                taints: Default::default(),
                link: Default::default(),
            };
            agree(run, Op::UpdateNode { id, version: None, spec, drain_deadline: None }).await?;
        }
        sleep(run.chance.millis(0, 1500)).await;
        run.cluster.kill(first, Kill::Process).await?;
        sleep(run.chance.millis(500, 5000)).await;
        run.cluster.boot(first).await?;
        until_settled(run, 30).await?;
        let limit = Duration::from_secs(30);
        wait_until(&run.cluster, "keys on all managers", limit, || {
            let lacks = |number: &u32| run.cluster.steal_ca(*number).is_err();
            match run.cluster.numbers().into_iter().find(lacks) {
                None => Ok(()),
                Some(number) => Err(format!("n{number} has no keys")),
            }
        })
        .await?;
        goes_on(run, 5, 20, "with three managers").await?;
        run.settle().await
    }
    .boxed()
}

/// As many voters die as the cluster tolerates, including the leader. A manager then leaves while the dead voters
/// are still recorded as ready. Leadership must not be transferred to a dead node, and dead nodes must not end up
/// as a majority of the voters.
pub(super) fn leaves_after_deaths(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        // In a new cluster, the last managers may not vote yet.
        votes(run, run.cluster.numbers().len().try_into()?).await?;
        let leading = leader_of(run)?;
        // When the number of voters shrinks and several voters are equally suitable, those with the lowest ids
        // keep their votes. The worst case is therefore to kill the leader and the voters with the lowest ids.
        let mut rest = others(run, &[leading]);
        rest.sort_by_key(|number| run.cluster.id(*number).ok());
        let living = rest.split_off(rest.len() / 2 - 1);
        let dead: Vec<u32> = rest.into_iter().chain([leading]).collect();
        let dying: Vec<_> = dead.iter().map(|number| (*number, Kill::Power)).collect();
        run.cluster.kill_together(&dying).await?;
        run.cluster.world.count_many("fault: power cut", dead.len());
        let left = timeout(Duration::from_secs(15), leave(run, living[0])).await;
        left.context("the manager has not left")??;
        goes_on(run, 5, 5, "after the manager has left").await?;
        for number in dead {
            run.cluster.boot(number).await?;
        }
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Waits until the cluster has as many voters as are possible with `managers` managers, and then checks that the
/// clients make progress.
async fn votes(run: &Run, managers: u32) -> anyhow::Result<()> {
    let wanted = if managers.is_multiple_of(2) { managers - 1 } else { managers };
    let limit = Duration::from_secs(30);
    wait_until(&run.cluster, &format!("{wanted} voters"), limit, || {
        settled(&run.cluster)?;
        let number = leader(&run.cluster).ok_or("there is no leader")?;
        let node = run.cluster.node(number).map_err(|error| error.to_string())?;
        let voters = node.core().consensus.status_now().voters.len();
        if voters == wanted as usize { Ok(()) } else { Err(format!("{voters} nodes vote")) }
    })
    .await?;
    goes_on(run, 3, 5, &format!("with {wanted} voters")).await
}

/// Three of seven voters fail, which leaves a majority of four. With fewer voters, the cluster would stop.
async fn three_of_seven_die(run: &mut Run) -> anyhow::Result<()> {
    let leading = leader_of(run)?;
    let dead: Vec<u32> = others(run, &[leading]).into_iter().take(2).chain([leading]).collect();
    let dying: Vec<_> = dead.iter().map(|number| (*number, Kill::Power)).collect();
    run.cluster.kill_together(&dying).await?;
    run.cluster.world.count_many("fault: power cut", dead.len());
    let rest = others(run, &dead);
    new_leader(run, &rest, leading, 10).await?;
    goes_on(run, 5, 5, "with four of seven voters").await?;
    for number in dead {
        run.cluster.boot(number).await?;
        sleep(run.chance.millis(0, 500)).await;
    }
    until_settled(run, 30).await?;
    votes(run, MOST).await
}

/// A manager leaves as with `swarm leave`, and its machine is gone forever.
async fn leave(run: &mut Run, number: u32) -> anyhow::Result<()> {
    let node = run.cluster.node(number)?;
    let id = node.core().id;
    let left = node.leave(Actor { node: id, uid: Some(0), user: None }, false).await;
    left.with_context(|| format!("n{number} could not leave"))?;
    run.cluster.world.count("fault: member left");
    run.cluster.bury(number).await.map(drop)
}
