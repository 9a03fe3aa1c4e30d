//! Updates while leaders change: a good version is rolled out completely, and a bad version is rolled back exactly
//! once.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::history::Cause;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::node::Availability;
use swarm_model::service::ServiceSpec;
use swarm_model::share::Share;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{FailureAction, UpdateKind, UpdatePhase, UpdatePolicy};
use swarm_model::view::View;
use swarm_runtime::Behaviour;
use tokio::time::sleep;

use super::{agree, busy_follower, drains, running, until_exact, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::faults::leader;
use crate::sim::run::Run;
use crate::sim::workload::service_spec;

const REPLICAS: u32 = 6;
const PARALLELISM: u32 = 2;
/// A program that exits too early.
const BROKEN: &str = "broken";

pub(super) fn spec(program: &str) -> Box<ServiceSpec> {
    let mut spec = service_spec("web", REPLICAS, 0, 0);
    let process = spec.task_template.runtime.program_mut();
    process.command = vec![program.to_owned()];
    spec.update =
        UpdatePolicy { parallelism: PARALLELISM, monitor_ms: 800, ..UpdatePolicy::default() };
    spec.rollback = spec.update;
    Box::new(spec)
}

pub(super) fn program(task: &Task) -> &str {
    let process = task.template.runtime.program();
    &process.command[0]
}

/// At random moments, the leader transfers its leadership or is killed. A kill affects either the daemon alone or
/// the whole machine.
pub(super) async fn change_leaders(run: &mut Run) -> anyhow::Result<()> {
    for _ in 0..4 {
        sleep(run.chance.millis(50, 900)).await;
        let Some(old) = leader(&run.cluster) else { continue };
        if run.chance.percent(50) {
            let node = run.cluster.node(old)?;
            // A failed transfer is harmless: the scenario checks for a leader at its end.
            drop(node.core().consensus.transfer_leadership(|_| true).await);
        } else {
            let kind = if run.chance.percent(50) { Kill::Process } else { Kill::Power };
            run.cluster.kill(old, kind).await?;
            sleep(run.chance.millis(200, 1500)).await;
            run.cluster.boot(old).await?;
        }
    }
    Ok(())
}

/// Waits until the update is complete and all slots run the program `wanted`.
pub(super) async fn until_over(
    run: &Run,
    id: ServiceId,
    kind: UpdateKind,
    wanted: &str,
) -> anyhow::Result<()> {
    let limit = Duration::from_secs(60);
    wait_until(&run.cluster, "the end of the update", limit, || {
        let number = leader(&run.cluster).ok_or("there is no leader")?;
        let node = run.cluster.node(number).map_err(|error| error.to_string())?;
        let view = node.view();
        let update = view.services.get(&id).and_then(|service| service.update.clone());
        let update = update.ok_or("there is no update")?;
        if (update.kind, update.phase) != (kind, UpdatePhase::Completed) {
            return Err(format!("the update is {}: {}", update.word(), update.reason));
        }
        let runs = |task: &&std::sync::Arc<Task>| {
            let runs = task.is_active() && task.status.state == ObservedState::Running;
            runs && program(task) == wanted
        };
        match view.tasks_of(id).filter(runs).count() {
            6 => Ok(()),
            other => Err(format!("{other} of {REPLICAS} tasks run {wanted}")),
        }
    })
    .await
}

pub(super) fn leading_view(run: &Run) -> anyhow::Result<std::sync::Arc<View>> {
    let number = leader(&run.cluster).context("there is no leader")?;
    Ok(run.cluster.node(number)?.view())
}

/// Creates the service with the program `first`, and waits until its tasks run. Also makes the program [`BROKEN`]
/// exit soon after its start on every machine.
async fn first_runs(run: &mut Run) -> anyhow::Result<ServiceId> {
    for machine in run.cluster.world.machines().values() {
        let after = Duration::from_millis(300);
        machine.runtime.program(BROKEN, Behaviour::Exits { after, code: 1 });
    }
    let id = ServiceId::from_raw(run.chance.wide());
    agree(run, Op::CreateService { id, spec: spec("first") }).await?;
    until_exact(run, 10).await?;
    Ok(id)
}

/// A canary starts, waits and is promoted while leaders change. A canary that fails is rolled back without
/// affecting other tasks.
pub(super) fn canary(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = first_runs(run).await?;
        let update = |program| {
            let mut spec = spec(program);
            spec.update.canary = Some(Share::Percent(25));
            Op::UpdateService { id, version: None, spec, steered: true }
        };
        agree(run, update("second")).await?;
        change_leaders(run).await?;
        let limit = Duration::from_secs(60);
        wait_until(&run.cluster, "a canary that waits", limit, || {
            let view = leading_view(run).map_err(|error| error.to_string())?;
            let update = view.services.get(&id).and_then(|service| service.update.clone());
            let update = update.ok_or("there is no update")?;
            if update.awaits_promotion() { Ok(()) } else { Err(format!("{update:?}")) }
        })
        .await?;
        change_leaders(run).await?;
        until_settled(run, 30).await?;
        only_canary(run, id, "second")?;
        agree(run, Op::PromoteUpdate { id }).await?;
        change_leaders(run).await?;
        until_over(run, id, UpdateKind::Update, "second").await?;
        agree(run, update(BROKEN)).await?;
        change_leaders(run).await?;
        until_over(run, id, UpdateKind::Rollback, "second").await?;
        until_exact(run, 30).await?;
        only_canary(run, id, BROKEN)?;
        run.settle().await
    }
    .boxed()
}

/// Checks that the program `tried` ran only in the canary, which is two of the six slots.
fn only_canary(run: &Run, id: ServiceId, tried: &str) -> anyhow::Result<()> {
    let view = leading_view(run)?;
    let tried = view.tasks_of(id).filter(|task| program(task) == tried);
    let slots: BTreeSet<_> = tried.map(|task| task.slot).collect();
    ensure!((1..=2).contains(&slots.len()), "the canary ran in the slots {slots:?}");
    Ok(())
}

/// A node is drained while a failed update is paused. The node's tasks are replaced on other nodes, using the
/// version that works.
pub(super) fn drained_while_paused(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = first_runs(run).await?;
        let mut bad = spec(BROKEN);
        (bad.update.parallelism, bad.update.failure_action) = (0, Some(FailureAction::Pause));
        agree(run, Op::UpdateService { id, version: None, spec: bad, steered: true }).await?;
        let limit = Duration::from_secs(60);
        wait_until(&run.cluster, "a paused update", limit, || {
            let view = leading_view(run).map_err(|error| error.to_string())?;
            let update = view.services.get(&id).and_then(|service| service.update.clone());
            let update = update.ok_or("there is no update")?;
            if update.phase == UpdatePhase::Paused { Ok(()) } else { Err(format!("{update:?}")) }
        })
        .await?;
        let drained = busy_follower(run)?;
        drains::set(run, drained, Availability::Drain).await?;
        change_leaders(run).await?;
        wait_until(&run.cluster, "the working version on other nodes", limit, || {
            let view = leading_view(run).map_err(|error| error.to_string())?;
            let works = |(number, task): &(u32, TaskId)| {
                *number != drained
                    && view.tasks.get(task).is_some_and(|task| program(task) == "first")
            };
            let all = running(run);
            match all.iter().filter(|it| works(it)).count() {
                6 if all.len() == 6 => Ok(()),
                other => Err(format!("{other} of {} tasks run `first` on other nodes", all.len())),
            }
        })
        .await?;
        drains::set(run, drained, Availability::Active).await?;
        // Go back to the first version, since the tasks do not match the declared version while the update is
        // paused.
        let good = spec("first");
        agree(run, Op::UpdateService { id, version: None, spec: good, steered: true }).await?;
        run.settle().await
    }
    .boxed()
}

/// If all nodes are drained, an update is rolled back at once. The old tasks keep running.
pub(super) fn while_drained(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = first_runs(run).await?;
        for number in run.cluster.numbers() {
            drains::set(run, number, Availability::Pause).await?;
        }
        // A paused node accepts no tasks, so none move while the nodes are drained one after the other.
        for number in run.cluster.numbers() {
            drains::set(run, number, Availability::Drain).await?;
        }
        let before = running(run);
        let spec = spec("second");
        agree(run, Op::UpdateService { id, version: None, spec, steered: true }).await?;
        until_over(run, id, UpdateKind::Rollback, "first").await?;
        ensure!(running(run) == before, "tasks were replaced");
        for number in run.cluster.numbers() {
            drains::set(run, number, Availability::Active).await?;
        }
        run.settle().await
    }
    .boxed()
}

pub(super) fn survive_leaders(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let id = first_runs(run).await?;
        let update = |program| {
            let spec = spec(program);
            Op::UpdateService { id, version: None, spec, steered: true }
        };
        agree(run, update("second")).await?;
        change_leaders(run).await?;
        until_over(run, id, UpdateKind::Update, "second").await?;
        agree(run, update(BROKEN)).await?;
        change_leaders(run).await?;
        until_over(run, id, UpdateKind::Rollback, "second").await?;
        let view = leading_view(run)?;
        let tried: Vec<_> = view.tasks_of(id).filter(|task| program(task) == BROKEN).collect();
        let slots: BTreeSet<_> = tried.iter().map(|task| task.slot).collect();
        let most = usize::try_from(PARALLELISM)?;
        ensure!(slots.len() <= most, "slots {slots:?} ran the broken version: {tried:#?}");
        let history = view.histories.get(&id).context("the service has no history")?;
        let back = |cause: &Cause| matches!(cause, Cause::RolledBack { .. });
        let turns = history.records().iter().filter(|record| back(&record.cause)).count();
        ensure!(turns == 1, "the service was rolled back {turns} times");
        until_exact(run, 30).await?;
        run.settle().await
    }
    .boxed()
}
