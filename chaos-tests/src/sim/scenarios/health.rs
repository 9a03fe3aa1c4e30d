//! Tasks that become unhealthy while leaders and daemons change. Unhealthy tasks do not count as running and are
//! replaced, and a version that never becomes healthy is rolled back.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::probe::{Check, Probe};
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::update::UpdateKind;
use swarm_runtime::Condition;
use tokio::time::sleep;

use super::updates::{self, change_leaders, leading_view, until_over};
use super::{agree, until_exact};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

/// A program whose tasks become healthy after a while.
const SLOW: &str = "slow";
/// A program whose tasks never become healthy.
const ILL: &str = "ill";

fn spec(program: &str) -> Box<ServiceSpec> {
    let mut spec = updates::spec(program);
    let probe = Probe::new(Check::Tcp { port: 80 });
    let health = Probe { interval_ms: 500, timeout_ms: 300, retries: 2, ..probe };
    spec.task_template.ready = Some(health.clone());
    spec.task_template.health = Some(health);
    spec.task_template.drain_delay_ms = 400;
    spec
}

/// Sets the health of the tasks of `program` on a machine, or on all machines if `number` is `None`.
fn condition(run: &Run, number: Option<u32>, program: &str, condition: &Condition) {
    for (at, machine) in run.cluster.world.machines() {
        if number.is_none_or(|only| only == at) {
            machine.runtime.condition(program, condition.clone());
        }
    }
}

/// The tasks on a machine become unhealthy while the machine's daemon is down. The daemon detects the unhealthy
/// tasks after its restart.
async fn fall_ill_unseen(run: &mut Run, number: u32) -> anyhow::Result<()> {
    let machine = |run: &Run| {
        run.cluster.world.machines().get(&number).cloned().context("there is no machine")
    };
    run.cluster.kill(number, Kill::Process).await?;
    let before = machine(run)?.runtime.running();
    ensure!(!before.is_empty(), "machine {number} runs no tasks to make unhealthy");
    condition(run, Some(number), SLOW, &Condition::Ill);
    sleep(run.chance.millis(100, 900)).await;
    ensure!(
        machine(run)?.runtime.running() == before,
        "tasks ended although their daemon was down"
    );
    run.cluster.boot(number).await?;
    wait_until(&run.cluster, "the end of unhealthy tasks", Duration::from_secs(30), || {
        let left =
            run.cluster.world.machines().get(&number).map(|machine| machine.runtime.running());
        let left = left.unwrap_or_default().into_iter().filter(|task| before.contains(task));
        match left.count() {
            0 => Ok(()),
            left => Err(format!("{left} of {} unhealthy tasks still run", before.len())),
        }
    })
    .await
}

pub(super) fn under_faults(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        condition(run, None, SLOW, &Condition::WellAfter(Duration::from_millis(700)));
        condition(run, None, ILL, &Condition::Ill);
        let id = ServiceId::from_raw(run.chance.wide());
        agree(run, Op::CreateService { id, spec: spec(SLOW) }).await?;
        until_exact(run, 20).await?;
        let update = Op::UpdateService { id, version: None, spec: spec(ILL), steered: true };
        agree(run, update).await?;
        change_leaders(run).await?;
        until_over(run, id, UpdateKind::Rollback, SLOW).await?;
        let view = leading_view(run)?;
        let ran = |task: &&std::sync::Arc<swarm_model::task::Task>| {
            updates::program(task) == ILL && task.ran_at.is_some()
        };
        ensure!(view.tasks_of(id).filter(ran).count() == 0, "an unhealthy task counted as running");
        // Machine 5 is a worker, so killing its daemon does not change the leader.
        fall_ill_unseen(run, 5).await?;
        condition(run, Some(5), SLOW, &Condition::Well);
        until_exact(run, 60).await?;
        let ready = |task: &&std::sync::Arc<swarm_model::task::Task>| {
            task.is_active()
                && task.status.state == ObservedState::Running
                && task.status.is_ready()
        };
        wait_until(&run.cluster, "all tasks are ready", Duration::from_secs(30), || {
            let view = leading_view(run).map_err(|error| error.to_string())?;
            match view.tasks_of(id).filter(ready).count() {
                6 => Ok(()),
                other => Err(format!("{other} of 6 tasks are ready")),
            }
        })
        .await?;
        run.settle().await
    }
    .boxed()
}
