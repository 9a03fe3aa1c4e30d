//! Two managers and a witness. The scenario of a failover has no clients, so that thousands of seeds are cheap.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Membership as _, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, RequestId};
use swarm_model::node::Role;
use swarm_net::sim::Link;
use tokio::time::{Instant, sleep, timeout};

use super::{leader_of, new_leader, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;
use crate::sim::workload::config_spec;

const WITNESS: u32 = 3;
const FAILOVER: Duration = Duration::from_secs(3);

/// What the surviving manager has missed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lag {
    None,
    /// The last records, within the leader's lease.
    Brief,
    /// Everything for up to some seconds, in which it campaigns in vain.
    Long,
    /// More records than the witness's log keeps.
    Snapshot,
}

/// Either manager dies, in more than half of the seeds while the other one lacks acknowledged writes.
pub(super) fn manager_dies(run: &mut Run) -> BoxFuture<'_, Result<()>> {
    async move {
        form(run).await?;
        let (delay, jitter) = (run.chance.millis(0, 20), run.chance.millis(0, 10));
        run.cluster.network.set_default_link(Link { delay, jitter, ..Link::LAN });
        if run.chance.percent(50) {
            run.cluster.node(1)?.core().consensus.transfer_leadership(|_| true).await?;
            new_leader(run, &[2], 1, 5).await?;
        }
        let lag = match run.chance.between(1, 100) {
            0..=40 => Lag::None,
            41..=75 => Lag::Brief,
            76..=97 => Lag::Long,
            _ => Lag::Snapshot,
        };
        let leading = leader_of(run)?;
        let dead = if lag != Lag::None || run.chance.percent(70) { leading } else { 3 - leading };
        fail_over(run, dead, lag).await
    }
    .boxed()
}

/// Each manager dies while the other is behind. A third manager takes the witness's seat and gives it back, and
/// then the witness leaves.
pub(super) fn changes_seats(run: &mut Run) -> BoxFuture<'_, Result<()>> {
    async move {
        form(run).await?;
        for dead in [1, 2] {
            fail_over(run, dead, Lag::Brief).await?;
            run.cluster.boot(dead).await?;
            until_settled(run, 30).await?;
        }
        let third = run.cluster.join(Role::Manager).await?;
        until_voters(run, &[1, 2, third]).await?;
        let id = run.cluster.bury(third).await?;
        propose(run, 1, Op::RemoveNode { id, force: true }).await?;
        until_voters(run, &[1, 2, WITNESS]).await?;
        let witness = run.cluster.node(WITNESS)?;
        ensure!(witness.core().keys.keys().is_none(), "the witness has the managers' keys");
        ensure!(write(run, WITNESS).await.is_err(), "the witness has made a change");
        witness.leave(Actor { node: witness.node_id(), uid: None, user: None }, false).await?;
        run.cluster.bury(WITNESS).await?;
        until_voters(run, &[1]).await?;
        run.settle().await
    }
    .boxed()
}

async fn form(run: &mut Run) -> Result<()> {
    run.cluster.join(Role::Manager).await?;
    run.cluster.join(Role::Witness).await?;
    until_voters(run, &[1, 2, WITNESS]).await
}

async fn until_voters(run: &Run, numbers: &[u32]) -> Result<()> {
    let wanted = numbers.iter().map(|it| run.cluster.id(*it)).collect::<Result<BTreeSet<_>>>()?;
    let first = run.cluster.node(1)?;
    wait_until(&run.cluster, &format!("the voters {numbers:?}"), Duration::from_secs(20), || {
        let status = first.core().consensus.status_now();
        (status.voters == wanted && !status.joint)
            .then_some(())
            .ok_or_else(|| format!("{status:?}"))
    })
    .await
}

async fn propose(run: &mut Run, through: u32, op: Op) -> Result<()> {
    let node = run.cluster.node(through)?;
    let actor = Actor { node: node.node_id(), uid: None, user: None };
    node.propose(actor, RequestId::from_raw(run.chance.wide()), op).await?;
    Ok(())
}

/// Stores a config through a node.
async fn write(run: &mut Run, through: u32) -> Result<ObjectId> {
    let raw = run.chance.wide();
    let id = ObjectId::from_raw(raw);
    let op = Op::CreateConfig { id, spec: config_spec(&format!("c{raw:x}"), 0) };
    propose(run, through, op).await?;
    Ok(id)
}

/// Makes writes through the manager `dead`, which the other manager misses according to `lag`.
async fn write_ahead(run: &mut Run, dead: u32, lag: Lag) -> Result<Vec<ObjectId>> {
    let (other, mut written) = (3 - dead, Vec::new());
    let (cut, pause_ms, writes, fault): (&[u32], _, _, _) = match lag {
        Lag::None => (&[], 300, (1, 3), "fault: a manager dies beside a current one"),
        Lag::Brief => (&[dead], 300, (1, 3), "fault: the survivor has lost the leader"),
        Lag::Long => (&[dead, WITNESS], 3000, (1, 10), "fault: the survivor was cut off"),
        Lag::Snapshot => (&[dead, WITNESS], 0, (150, 200), "fault: the survivor needs a snapshot"),
    };
    run.cluster.partition(cut, &[other])?;
    run.cluster.world.count(fault);
    sleep(run.chance.millis(0, pause_ms)).await;
    for _ in 0..run.chance.between(writes.0, writes.1) {
        written.push(write(run, dead).await?);
    }
    let last = run.cluster.node(other)?.core().consensus.status_now().last_log;
    let is_behind = last < run.cluster.node(dead)?.view().revision;
    ensure!(is_behind || lag == Lag::None, "the other manager has all records");
    Ok(written)
}

async fn fail_over(run: &mut Run, dead: u32, lag: Lag) -> Result<()> {
    let (other, mut written) = (3 - dead, write_ahead(run, dead, lag).await?);
    // The death interrupts this write, unless it is fast enough.
    let patience = run.chance.millis(0, 40);
    if let Ok(id) = timeout(patience, write(run, dead)).await {
        written.push(id?);
    }
    let (how, died) =
        (if run.chance.percent(50) { Kill::Power } else { Kill::Process }, Instant::now());
    run.cluster.kill(dead, how).await?;
    run.cluster.heal();
    written.push(write(run, other).await?);
    let (took, world) = (died.elapsed(), &run.cluster.world);
    ensure!(took <= FAILOVER, "the next write took {took:?}");
    world.count_many("check: failovers above 1.5 s", usize::from(took.as_millis() > 1500));
    world.count_many("check: failovers above 2 s", usize::from(took.as_millis() > 2000));
    world.count_many("check: failovers above 2.5 s", usize::from(took.as_millis() > 2500));
    ensure!(leader_of(run)? == other, "the surviving manager does not lead");
    let view = run.cluster.node(other)?.view();
    ensure!(
        written.iter().all(|id| view.objects.contains_key(id)),
        "an acknowledged write is lost"
    );
    Ok(())
}
