//! The cluster's certificate authority (CA) is replaced while nodes fail.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Keys as _, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::node::Role;
use swarm_net::ca::Root;
use swarm_net::rpc::Method;
use swarm_net::transport::Transport;
use tokio::time::{Instant, sleep};

use super::impostors::{PRIZES, call, is_served};
use super::recovery::followed;
use super::{create, goes_on, leader_of, new_leader, others, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

/// Time limit for all nodes to have certificates of the new CA.
const REPLACED_WITHIN: Duration = Duration::from_secs(60);
/// How long an attacker with the first CA's key tries to reach a node that has come back.
const BOTHERED: Duration = Duration::from_secs(8);
/// Simulates a long absence of a worker: while the worker is down, all clocks advance in two steps. Each entry is
/// the total offset after a step, in days. The other nodes renew their certificates after the first step.
const ABSENCE: [i64; 2] = [60, 100];
const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// How long to wait for nodes to renew their certificates. This is longer than the interval at which running nodes
/// check their certificates.
const RENEWED: Duration = Duration::from_secs(15);

/// The leader dies while it hands out the new key, and again while nodes report their new certificates. A second
/// CA replacement begins during the first. A manager and a worker miss both replacements. An attacker has the key
/// of the first CA.
pub(super) fn replaced_while_leaders_die(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        run.start_clients(3);
        let first = run.cluster.steal_ca(1)?;
        let leading = leader_of(run)?;
        let present = others(run, &[1, leading]);
        let (manager, worker) =
            present.first().zip(present.last()).context("there is no other node")?;
        let absent = [*manager, *worker];
        run.cluster.kill_together(&absent.map(|number| (number, Kill::Process))).await?;

        let (request, moment) = (RequestId::from_raw(run.chance.wide()), run.chance.millis(0, 40));
        let leader = run.cluster.node(leader_of(run)?)?;
        let caller = Actor { node: leader.core().id, uid: Some(0), user: None };
        tokio::select! {
            biased;
            _begun = leader.replace_ca(caller, request) => {}
            () = sleep(moment) => {}
        }
        drop(leader);
        leader_dies(run).await?;
        begin(run, 1).await?;
        begin(run, 2).await?;
        sleep(run.chance.millis(0, 400)).await;
        leader_dies(run).await?;
        until_replaced(run, &absent).await?;

        let thief = NodeId::from_raw(run.chance.wide());
        let transport = run.cluster.impersonate(&first, thief)?;
        let [manager, worker] = absent;
        run.cluster.boot(manager).await?;
        bother(run, &*transport, manager).await?;
        until_replaced(run, &[worker]).await?;
        for number in others(run, &[worker]) {
            let to = run.cluster.id(number)?;
            let answer =
                transport.call(to, Method::Incarnation, bytes::Bytes::new(), BOTHERED).await;
            ensure!(answer.as_ref().is_err_and(|it| !it.may_have_executed()), "{answer:?}");
            let refused = format!("{answer:?}");
            ensure!(refused.contains("certificate"), "n{number}: {refused}");
        }
        run.cluster.network.stop(thief);

        for days in ABSENCE {
            for number in run.cluster.numbers() {
                run.cluster.set_clock(number, days * DAY_MS)?;
            }
            sleep(RENEWED).await;
        }
        run.cluster.boot(worker).await?;
        until_replaced(run, &[]).await?;
        until_settled(run, 30).await?;
        goes_on(run, 5, 20, "with the new CA").await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 58 of the catalogue: the CA is replaced while the leader and another manager are cut off from the
/// majority. In half of the runs, a worker is cut off with them. The minority cannot replace the CA on its own,
/// and gets new certificates once the partition heals.
pub(super) fn replaced_during_a_partition(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 12).await?;
        until_exact(run, 10).await?;
        run.start_clients(3);
        let first = run.cluster.steal_ca(1)?;
        let mut wanted = 1;
        if run.chance.percent(50) {
            // The partition begins in the middle of another CA replacement.
            begin(run, wanted).await?;
            wanted += 1;
            sleep(run.chance.millis(0, 400)).await;
        }
        let old = leader_of(run)?;
        let worker = *run.cluster.numbers().last().context("there is no other node")?;
        let mut minority =
            vec![old, *others(run, &[old, worker]).first().context("there is no other node")?];
        if run.chance.percent(50) {
            minority.push(worker);
        }
        let majority = others(run, &minority);
        run.cluster.partition(&minority, &majority)?;
        run.cluster.world.count("fault: partition");
        let cut_off = run.cluster.node(old)?;
        let caller = Actor { node: cut_off.core().id, uid: Some(0), user: None };
        let refused = cut_off.replace_ca(caller, RequestId::from_raw(run.chance.wide())).await;
        ensure!(refused.is_err(), "a minority replaced the CA: {refused:?}");
        drop(cut_off);
        new_leader(run, &majority, old, 5).await?;
        begin(run, wanted).await?;
        until_replaced(run, &minority).await?;
        sleep(run.chance.millis(0, 40_000)).await;

        run.cluster.heal();
        until_replaced(run, &[]).await?;
        ensure!(number(run)? == wanted, "the minority's attempt took effect");
        let thief = NodeId::from_raw(run.chance.wide());
        let transport = run.cluster.impersonate(&first, thief)?;
        for to in run.cluster.numbers() {
            let answer = call(&*transport, run.cluster.id(to)?, Method::Incarnation).await;
            ensure!(!is_served(&answer), "n{to} accepts the first CA's key: {answer:?}");
        }
        run.cluster.network.stop(thief);
        until_settled(run, 30).await?;
        goes_on(run, 5, 20, "with the new CA").await?;
        run.settle().await
    }
    .boxed()
}

/// All managers except one are lost during a CA replacement. The survivor may not know about the replacement, or
/// may lack the new key.
pub(super) fn replaced_and_recovered(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        let managers: Vec<u32> = run.cluster.numbers().into_iter().take(3).collect();
        let leading = leader_of(run)?;
        let followers: Vec<u32> = managers.into_iter().filter(|it| *it != leading).collect();
        let [survivor, other] = followers[..] else { anyhow::bail!("expected three managers") };
        let is_absent = run.chance.percent(50);
        if is_absent {
            run.cluster.kill(survivor, Kill::Process).await?;
        }
        begin(run, 1).await?;
        if is_absent {
            run.cluster.boot(survivor).await?;
        }
        sleep(run.chance.millis(0, 300)).await;
        run.cluster.kill_together(&[leading, other].map(|number| (number, Kill::Power))).await?;
        sleep(run.chance.millis(0, 3000)).await;
        run.cluster.kill(survivor, Kill::Process).await?;
        run.cluster.recover(survivor)?;
        run.cluster.boot(survivor).await?;
        followed(run, survivor).await?;
        let known = number(run)?;
        begin(run, known + 1).await?;
        until_replaced(run, &[leading, other]).await?;
        run.settle().await
    }
    .boxed()
}

/// The leader loses power and is back after a while.
async fn leader_dies(run: &mut Run) -> anyhow::Result<()> {
    let dead = leader_of(run)?;
    run.cluster.kill(dead, Kill::Power).await?;
    sleep(run.chance.millis(1000, 5000)).await;
    run.cluster.boot(dead).await
}

/// How often the CA was replaced, according to the leader.
fn number(run: &Run) -> anyhow::Result<u64> {
    let view = run.cluster.node(leader_of(run)?)?.view();
    Ok(view.cluster.as_ref().context("the view has no cluster")?.authority.number)
}

/// Begins the CA replacement with the number `wanted`, unless it has already begun.
async fn begin(run: &mut Run, wanted: u64) -> anyhow::Result<()> {
    let mut last = None;
    for _ in 0..50 {
        if number(run).is_ok_and(|number| number >= wanted) {
            run.cluster.world.count("fault: CA replaced");
            return Ok(());
        }
        if let Ok(leading) = leader_of(run) {
            let node = run.cluster.node(leading)?;
            let caller = Actor { node: node.core().id, uid: Some(0), user: None };
            let request = RequestId::from_raw(run.chance.wide());
            last = node.replace_ca(caller, request).await.err();
        }
        sleep(Duration::from_millis(200)).await;
    }
    anyhow::bail!("replacement {wanted} does not begin: {last:?}")
}

async fn until_replaced(run: &Run, absent: &[u32]) -> anyhow::Result<()> {
    let what = "new certificates, and the retirement of all earlier CAs";
    wait_until(&run.cluster, what, REPLACED_WITHIN, || replaced(run, absent)).await
}

/// Checks that the replacement is complete: all nodes except `absent` have certificates from the current CA, all
/// managers have that CA's key, and no earlier CA is valid.
fn replaced(run: &Run, absent: &[u32]) -> Result<(), String> {
    let text = |error: anyhow::Error| error.to_string();
    let view = run.cluster.node(leader_of(run).map_err(text)?).map_err(text)?.view();
    let cluster = view.cluster.as_ref().ok_or("no cluster")?;
    let number = cluster.authority.number;
    if cluster.authority.is_being_replaced() {
        return Err(format!("replacement {number} is not complete"));
    }
    for node in others(run, absent) {
        let id = run.cluster.id(node).map_err(text)?;
        let member = view.nodes.get(&id).ok_or_else(|| format!("n{node} is not a member"))?;
        if member.certificate.ca != number {
            return Err(format!("n{node} has a certificate of CA {}", member.certificate.ca));
        }
        let is_key = |ca: Root| ca.cert_der() == cluster.ca_certificate;
        if member.spec.role == Role::Manager && !run.cluster.steal_ca(node).is_ok_and(is_key) {
            return Err(format!("n{node} does not have the key of CA {number}"));
        }
    }
    Ok(())
}

/// An attacker with the first CA's key keeps calling a node that may still trust that CA. The node must refuse
/// every call.
async fn bother(run: &Run, thief: &dyn Transport, number: u32) -> anyhow::Result<()> {
    let (to, end) = (run.cluster.id(number)?, Instant::now() + BOTHERED);
    while Instant::now() < end {
        for method in PRIZES.into_iter().chain([Method::Incarnation, Method::RaftVote]) {
            let answer = call(thief, to, method).await;
            ensure!(!is_served(&answer), "{method:?} on n{number}: {answer:?}");
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
