//! Nodes that are far apart: a round trip of 600 ms, and 2 % loss.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::id::{ObjectId, RequestId};
use swarm_model::node::{Reachability, Role};
use swarm_model::timing::Timing;
use swarm_net::sim::Link;
use tokio::time::{Instant, sleep};

use super::super::cluster::Kill;
use super::super::run::Run;
use super::super::workload::config_spec;
use super::{create, leader_of, new_leader, others, running, until_exact, until_settled};

const SATELLITE: Link = Link {
    delay: Duration::from_millis(290),
    jitter: Duration::from_millis(20),
    loss: 0.02,
    replay: 0.0,
};

/// Writes and reads through the machine `number`, without repeating either.
async fn write_once(run: &mut Run, number: u32) -> anyhow::Result<()> {
    let (node, id) = (run.cluster.node(number)?, ObjectId::from_raw(run.chance.wide()));
    let op = Op::CreateConfig { id, spec: config_spec(&format!("far-{id}"), 0) };
    let caller = Actor { node: node.node_id(), uid: Some(0), user: None };
    let written = node.propose(caller, RequestId::from_raw(run.chance.wide()), op).await;
    written.with_context(|| format!("a write through n{number}"))?;
    node.read_barrier().await.with_context(|| format!("a read through n{number}")).map(drop)
}

/// Two managers join over slow links. No write fails, there is no election, and no task moves. Then the leader
/// dies, and a write outlasts the election. `SWARM_SIM_MINUTES` sets the duration.
pub(super) fn managers(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.cluster.network.set_default_link(SATELLITE);
        run.cluster.world.count("fault: links changed");
        for _ in 0..2 {
            run.cluster.join(Role::Manager).await?;
        }
        until_settled(run, 60).await?;
        create(run, "web", 6).await?;
        until_exact(run, 30).await?;
        let (leader, tasks) = (leader_of(run)?, running(run));
        let term = run.cluster.node(leader)?.consensus().term;
        let minutes = std::env::var("SWARM_SIM_MINUTES").ok().and_then(|text| text.parse().ok());
        let end = Instant::now() + Duration::from_secs(60) * minutes.unwrap_or(1_u32);
        while Instant::now() < end {
            for number in run.cluster.numbers() {
                write_once(run, number).await?;
            }
        }
        ensure!(run.cluster.node(leader)?.consensus().term == term, "there was an election");
        ensure!(running(run) == tasks, "tasks were changed");

        let rest = others(run, &[leader]);
        run.cluster.kill(leader, Kill::Power).await?;
        write_once(run, *rest.first().context("no other manager")?).await?;
        run.cluster.boot(leader).await?;
        until_settled(run, 60).await?;
        run.cluster.network.set_default_link(Link::LAN);
        run.settle().await
    }
    .boxed()
}

/// A worker joins over a slow link. It stays ready and its writes succeed, and the managers' failover stays fast.
pub(super) fn worker(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let managers = run.cluster.numbers();
        run.cluster.network.set_default_link(SATELLITE);
        for from in &managers {
            for to in &managers {
                run.cluster.network.set_link(
                    run.cluster.id(*from)?,
                    run.cluster.id(*to)?,
                    Link::LAN,
                );
            }
        }
        run.cluster.world.count("fault: links changed");
        let far = run.cluster.join(Role::Worker).await?;
        until_settled(run, 60).await?;
        create(run, "web", 8).await?;
        until_exact(run, 30).await?;
        let on_far =
            |run: &Run| Vec::from_iter(running(run).into_iter().filter(|(on, _)| *on == far));
        let tasks = on_far(run);
        for _ in 0..10 {
            write_once(run, far).await?;
        }
        ensure!(
            run.cluster.node(far)?.timing() == Timing::Satellite,
            "the worker does not wait longer"
        );

        let leader = leader_of(run)?;
        run.cluster.kill(leader, Kill::Power).await?;
        let killed = Instant::now();
        new_leader(run, &managers, leader, 5).await?;
        ensure!(
            killed.elapsed() <= Duration::from_secs(1),
            "the failover took {:?}",
            killed.elapsed()
        );
        sleep(Duration::from_secs(15)).await;
        let (view, id) = (run.cluster.node(leader_of(run)?)?.view(), run.cluster.id(far)?);
        let state = view.nodes.get(&id).map(|node| node.status.reachability);
        ensure!(state == Some(Reachability::Ready), "the worker is {state:?}");
        ensure!(
            tasks.iter().all(|task| on_far(run).contains(task)),
            "the worker's tasks were changed"
        );
        run.cluster.boot(leader).await?;
        run.cluster.network.set_default_link(Link::LAN);
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}
