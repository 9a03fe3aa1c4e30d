//! An attacker has the disk of a removed manager, and signs certificates with the CA key from that disk.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::rpc::{Kind, Method, RefusalCode};
use swarm_net::transport::{CallError, Transport};
use tokio::time::sleep;

use super::{agree, goes_on, leader_of, others, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::run::Run;

/// Time limit for a call.
const DEADLINE: Duration = Duration::from_secs(5);
/// The calls with which an attacker could read secrets or change the cluster.
pub(super) const PRIZES: [Method; 6] = [
    Method::ManagerKeys,
    Method::HoldSealingKey,
    Method::Propose,
    Method::Seal,
    Method::RaftTail,
    Method::Exec,
];

/// A copy of a removed manager tries to rejoin under three identities: its own identity, the identity of a member
/// whose daemon is stopped, and the identity of a new manager.
pub(super) fn with_the_key_of_the_ca(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        let leading = leader_of(run)?;
        let managers = |run: &Run| {
            let view = run.cluster.node(leading)?.view();
            let is_manager = |number: &u32| {
                let id = run.cluster.id(*number).ok();
                let node = id.and_then(|id| view.nodes.get(&id));
                node.is_some_and(|node| node.spec.role == Role::Manager)
            };
            let all = others(run, &[leading]).into_iter().filter(is_manager);
            anyhow::Ok(all.collect::<Vec<_>>())
        };
        let [removed, victim] = managers(run)?[..] else {
            anyhow::bail!("expected three managers")
        };
        let stolen = run.cluster.steal_ca(removed)?;
        let (own, other) = (run.cluster.id(removed)?, run.cluster.id(victim)?);
        agree(run, Op::RemoveNode { id: own, force: true }).await?;
        run.cluster.bury(removed).await?;
        run.cluster.kill(victim, Kill::Process).await?;
        sleep(run.chance.millis(0, 2000)).await;

        let new = NodeId::from_raw(run.chance.wide());
        for (id, allowed) in [(own, &[][..]), (other, &[]), (new, &[Method::Incarnation])] {
            let transport = run.cluster.impersonate(&stolen, id)?;
            for number in others(run, &[victim]) {
                let to = run.cluster.id(number)?;
                for method in PRIZES.into_iter().chain([Method::Incarnation]) {
                    let answer = call(&*transport, to, method).await;
                    let expected = allowed.contains(&method);
                    ensure!(
                        is_served(&answer) == expected,
                        "{method:?} by {id} on n{number}: {answer:?}"
                    );
                }
            }
            run.cluster.network.stop(id);
        }
        run.cluster.boot(victim).await?;
        until_settled(run, 30).await?;
        let leading = leader_of(run)?;
        let view = run.cluster.node(leading)?.view();
        ensure!(view.nodes.len() == 4 && !view.nodes.contains_key(&new), "{:?}", view.nodes);
        goes_on(run, 5, 20, "after the attempts").await?;
        run.settle().await
    }
    .boxed()
}

/// A worker pretends to be the Raft leader. The other nodes accept records only from managers.
pub(super) fn as_a_leading_worker(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        let worker = *run.cluster.numbers().last().context("there is no other node")?;
        let leading = leader_of(run)?;
        let manager = *others(run, &[leading, worker]).first().context("there is no other node")?;
        for (from, expected) in [(manager, true), (worker, false)] {
            let node = run.cluster.node(from)?;
            for number in others(run, &[manager, worker]) {
                let to = run.cluster.id(number)?;
                for method in [Method::RaftHeartbeat, Method::RaftTransferLeader] {
                    let answer = call(&*node.core().transport, to, method).await;
                    let text = format!("{method:?} by n{from} on n{number}: {answer:?}");
                    ensure!(is_served(&answer) == expected, text);
                }
            }
        }
        goes_on(run, 5, 20, "after the attempts").await?;
        run.settle().await
    }
    .boxed()
}

/// Whether the call reached its handler. The test's calls have no valid request body, so a call that is refused as
/// malformed also counts as served.
pub(super) fn is_served(answer: &Result<(), CallError>) -> bool {
    match answer {
        Ok(()) => true,
        Err(CallError::Refused(refusal)) => refusal.code == RefusalCode::Malformed,
        Err(_) => false,
    }
}

pub(super) async fn call(
    transport: &dyn Transport,
    to: NodeId,
    method: Method,
) -> Result<(), CallError> {
    match method.rule().kind {
        Kind::Unary => transport.call(to, method, Bytes::new(), DEADLINE).await.map(drop),
        Kind::Stream => transport.open(to, method, Bytes::new(), DEADLINE).await.map(drop),
    }
}
