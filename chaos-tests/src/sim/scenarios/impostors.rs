//! An attacker has the disk of a removed manager, and signs certificates with the CA key from that disk.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::frame;
use swarm_net::rpc::{Kind, Method, Refusal, RefusalCode};
use swarm_net::transport::{
    CallError, Caller, Handler, Members, Membership, MessageStream, Peer, Transport,
};
use tokio::time::sleep;

use super::lost_replicas::until_well;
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

/// A worker pretends to be the Raft leader. The other nodes accept records and votes only from managers.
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
                for method in [
                    Method::RaftHeartbeat,
                    Method::RaftTransferLeader,
                    Method::RaftVote,
                    Method::RaftPreVote,
                ] {
                    let answer = call(&*node.core().transport, to, method).await;
                    let text = format!("{method:?} by n{from} on n{number}: {answer:?}");
                    ensure!(is_served(&answer) == expected, text);
                }
            }
        }
        vote_in_a_later_term(run, manager, worker).await?;
        readmit_as_a_worker(run, manager, worker).await?;
        goes_on(run, 5, 20, "after the attempts").await?;
        run.settle().await
    }
    .boxed()
}

/// A term that no election of a scenario reaches.
const LATER_TERM: u64 = 5000;

fn ensure_no_later_term(run: &Run) -> anyhow::Result<()> {
    for number in others(run, &[]) {
        let term = run.cluster.node(number)?.core().consensus.status_now().term;
        ensure!(term.0 < LATER_TERM, "n{number} is in term {term}");
    }
    Ok(())
}

/// A worker has granted a vote that led to nothing. The leader stays, and the worker gets a new replica.
async fn vote_in_a_later_term(run: &mut Run, manager: u32, worker: u32) -> anyhow::Result<()> {
    let ballot = (LATER_TERM, run.cluster.id(manager)?, false);
    let ask = frame::encode(&(ballot, Some((LATER_TERM, 0u64)), true));
    let transport = run.cluster.node(manager)?.core().transport.clone();
    transport.call(run.cluster.id(worker)?, Method::RaftVote, ask, DEADLINE).await?;
    ensure!(ensure_no_later_term(run).is_err(), "the worker has not voted");
    sleep(Duration::from_secs(15)).await;
    until_well(run).await?;
    ensure_no_later_term(run)
}

/// A worker grants the readmission of a manager that has lost its replica. The manager waits for the leader.
async fn readmit_as_a_worker(run: &mut Run, manager: u32, worker: u32) -> anyhow::Result<()> {
    run.cluster.kill(worker, Kill::Process).await?;
    let granter = Arc::new(Granter);
    run.cluster.network.node(run.cluster.id(worker)?, Role::Worker, granter.clone(), granter);
    run.cluster.kill(manager, Kill::Process).await?;
    run.cluster.empty(manager)?;
    run.cluster.boot(manager).await?;
    sleep(DEADLINE).await;
    run.cluster.boot(worker).await?;
    until_well(run).await?;
    ensure_no_later_term(run)
}

/// Grants every request for readmission, in a later term.
struct Granter;

impl Members for Granter {
    fn membership(&self, _node: NodeId) -> Membership {
        Membership::Unknown
    }
}

impl Handler for Granter {
    fn call(
        &self,
        _from: Caller,
        method: Method,
        _body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        if method != Method::Readmit {
            return std::future::pending().boxed();
        }
        let (record, boot) = (0u64, 0u64);
        std::future::ready(Ok(frame::encode(&(LATER_TERM, record, boot)))).boxed()
    }

    fn stream(
        &self,
        _from: Peer,
        _method: Method,
        _hello: Bytes,
        _stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        std::future::ready(()).boxed()
    }

    fn datagram(&self, _from: Peer, _payload: Bytes) {}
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
