//! Wall clocks that differ by days or jump. Differing monotonic clocks (scenario 55 of the catalogue) need no
//! separate test, because nodes never exchange monotonic times and every simulated incarnation already starts with
//! a new clock.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::{Applied, Replica as _};
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::id::RequestId;
use tokio::time::sleep;

use super::super::cluster::Kill;
use super::super::converge::wait_until;
use super::super::faults::leader;
use super::super::run::Run;
use super::super::workload::service_spec;
use super::{create, leader_of, new_leader, others, until_exact, until_settled};

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// Kills the leader `times` times, so that leaders with different clocks take turns. Tasks crash meanwhile.
async fn change_leaders(run: &mut Run, times: u32) -> anyhow::Result<()> {
    for _ in 0..times {
        sleep(run.chance.millis(1000, 4000)).await;
        for machine in run.cluster.world.machines().values() {
            if let Some(task) = machine.runtime.running().into_iter().next() {
                machine.runtime.crash(task, 1);
                run.cluster.world.count("fault: task crashed");
            }
        }
        let Some(old) = leader(&run.cluster) else { continue };
        run.cluster.world.count("fault: leader killed");
        run.cluster.kill(old, Kill::Process).await?;
        sleep(run.chance.millis(200, 3000)).await;
        run.cluster.boot(old).await?;
    }
    Ok(())
}

/// Scenario 53 of the catalogue: the clocks of a cluster are wrong by up to ten days in both directions.
pub(super) fn apart(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        run.start_clients(4);
        for (at, number) in run.cluster.numbers().into_iter().enumerate() {
            let offset = [0, 10 * DAY_MS, -10 * DAY_MS][at % 3];
            run.cluster.set_clock(number, offset)?;
            run.cluster.world.count("fault: wall clock set");
        }
        change_leaders(run, 6).await?;
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 72 of the catalogue: after a power cut, all machines boot with clocks that are far behind.
pub(super) fn behind(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        run.start_clients(4);
        for number in run.cluster.numbers() {
            run.cluster.kill(number, Kill::Power).await?;
        }
        for number in run.cluster.numbers() {
            let hours = i64::from(run.chance.between(2, 24 * 365));
            run.cluster.set_clock(number, -hours * 60 * MINUTE_MS)?;
            run.cluster.world.count("fault: wall clock set");
            run.cluster.boot(number).await?;
        }
        until_settled(run, 30).await?;
        create(run, "later", 3).await?;
        until_exact(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// Scenario 54 of the catalogue: clocks repeatedly jump by up to five minutes.
pub(super) fn jumping(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        create(run, "web", 6).await?;
        until_exact(run, 10).await?;
        run.start_clients(4);
        for _ in 0..6 {
            for number in run.cluster.numbers() {
                let span = run.chance.between(0, 600);
                let offset = (i64::from(span) - 300) * 1000;
                run.cluster.set_clock(number, offset)?;
                run.cluster.world.count("fault: wall clock set");
            }
            change_leaders(run, 1).await?;
        }
        for number in run.cluster.numbers() {
            run.cluster.set_clock(number, 0)?;
        }
        sleep(Duration::from_secs(1)).await;
        until_settled(run, 30).await?;
        run.settle().await
    }
    .boxed()
}

/// A retried request is applied only once, even if the clocks of the leaders differ by days.
pub(super) fn retried(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = create(run, "web", 2).await?;
        let request = RequestId::from_raw(run.chance.wide());
        let spec = Box::new(service_spec("web", 3, 1, 0));
        let op = Op::UpdateService { id, version: None, spec, steered: true };
        let first = ask(run, request, op.clone()).await?;
        // The founder cannot be replaced before the other managers have their votes.
        let all_vote = || {
            let statuses = run.cluster.world.up().into_iter();
            let mut statuses = statuses.map(|(_, up)| up.node.core().consensus.status_now());
            let is_done = statuses.all(|it| it.voters.len() == 3 && !it.joint);
            if is_done { Ok(()) } else { Err("a manager does not vote yet".to_owned()) }
        };
        wait_until(&run.cluster, "three voters", Duration::from_secs(30), all_vote).await?;
        for (at, days) in [10, -10, 10].into_iter().enumerate() {
            let old = leader_of(run)?;
            let rest = others(run, &[old]);
            for number in &rest {
                run.cluster.set_clock(*number, days * DAY_MS)?;
                run.cluster.world.count("fault: wall clock set");
            }
            run.cluster.world.count("fault: leader killed");
            run.cluster.kill(old, Kill::Process).await?;
            new_leader(run, &rest, old, 5).await?;
            // Commit a change, so that the replicated state contains a timestamp from the new leader's clock.
            create(run, &format!("other-{at}"), 1).await?;
            let again = ask(run, request, op.clone()).await?;
            ensure!(
                (again.revision, &again.done) == (first.revision, &first.done),
                "first answered {first:?}, then {again:?}"
            );
            run.cluster.boot(old).await?;
            until_settled(run, 30).await?;
        }
        let view = run.cluster.node(leader_of(run)?)?.view();
        let service = view.services.get(&id).context("the service does not exist")?;
        ensure!(
            service.meta.version.0 == first.revision.0,
            "the retried request changed the service again"
        );
        run.settle().await
    }
    .boxed()
}

/// Sends the request to the leader.
async fn ask(run: &Run, request: RequestId, op: Op) -> anyhow::Result<Applied> {
    let node = run.cluster.node(leader_of(run)?)?;
    let caller = Actor { node: node.core().id, uid: Some(0), user: None };
    Ok(node.propose(caller, request, op).await?)
}
