//! Scenario 15 of the catalogue: one lane of a node is blocked while all other lanes work. A lane is a class of
//! traffic, such as Raft or gossip. Only the simulation can block a single lane, because on a real network all
//! lanes are encrypted and share one UDP port.

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::restart::RestartCondition;
use swarm_net::rpc::Lane;
use tokio::time::sleep;

use super::super::run::Run;
use super::super::workload::service_spec;
use super::{
    agree, busy_follower, goes_on, heal_and_settle, leader_of, new_leader, others, until_exact,
    until_settled,
};

/// Minimum number of acknowledged writes while a lane is blocked.
const LEAST_WRITES: u64 = 5;
const CUT: &str = "with a lane cut";

/// A node whose gossip lane is blocked is reported as down. It keeps its vote, and the leader does not change.
pub(super) fn gossip(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 2000)).await;
        let leading = leader_of(run)?;
        let term = run.cluster.node(leading)?.core().consensus.status_now().term;
        let followers = others(run, &[leading]);
        let number = run.chance.pick(&followers).copied().context("there is no other node")?;
        let rest = others(run, &[number]);
        run.cluster.cut_lane(number, &rest, Lane::Gossip)?;
        goes_on(run, 12, LEAST_WRITES, CUT).await?;
        let id = run.cluster.node(number)?.core().id;
        let view = run.cluster.node(leading)?.view();
        let member = view.nodes.get(&id).context("the node is not a member")?;
        ensure!(
            member.status.reachability == Reachability::Down,
            "the node is not recorded as down"
        );
        let status = run.cluster.node(leading)?.core().consensus.status_now();
        ensure!(status.is_leader() && status.term == term, "the leader changed needlessly");
        heal_and_settle(run).await
    }
    .boxed()
}

/// The end of a task reaches the leader by gossip while the node's session is blocked.
pub(super) fn session(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let mut spec = Box::new(service_spec("once", 3, 0, 0));
        spec.task_template.restart_policy.condition = RestartCondition::None;
        let id = ServiceId::from_raw(run.chance.wide());
        agree(run, Op::CreateService { id, spec }).await?;
        until_exact(run, 10).await?;
        let number = busy_follower(run)?;
        run.cluster.cut_lane(number, &others(run, &[number]), Lane::Rpc)?;
        let runtime = run.cluster.runtime(number)?;
        let task = *runtime.running().first().context("the node runs no task")?;
        runtime.crash(task, 1);
        sleep(std::time::Duration::from_secs(2)).await;
        let view = run.cluster.node(leader_of(run)?)?.view();
        let has_ended = view.tasks.get(&task).is_some_and(|it| it.status.state.is_terminal());
        ensure!(has_ended, "the leader does not know that the task has ended");
        Ok(())
    }
    .boxed()
}

/// A leader whose Raft lane is blocked is replaced, although the other nodes still see it as alive. Blocking a
/// follower's Raft lane does not stop writes.
pub(super) fn raft(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        sleep(run.chance.millis(500, 2000)).await;
        let leading = leader_of(run)?;
        let rest = others(run, &[leading]);
        run.cluster.cut_lane(leading, &rest, Lane::Raft)?;
        new_leader(run, &rest, leading, 5).await?;
        goes_on(run, 10, LEAST_WRITES, CUT).await?;
        run.cluster.heal();
        until_settled(run, 30).await?;
        let leading = leader_of(run)?;
        let followers = others(run, &[leading]);
        let number = run.chance.pick(&followers).copied().context("there is no other node")?;
        run.cluster.cut_lane(number, &others(run, &[number]), Lane::Raft)?;
        goes_on(run, 12, LEAST_WRITES, CUT).await?;
        heal_and_settle(run).await
    }
    .boxed()
}
