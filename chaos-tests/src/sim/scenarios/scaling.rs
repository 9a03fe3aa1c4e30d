//! Autoscaling while leaders change. Tasks are added under load and removed when the load ends. After that, the
//! autoscaler writes nothing more.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::autoscale::Autoscale;
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task_state::ObservedState;
use tokio::time::sleep;

use super::agree;
use super::updates::{self, change_leaders, leading_view};
use crate::sim::converge::wait_until;
use crate::sim::run::Run;

/// The program of the tasks.
const WORK: &str = "work";
const MIN: u32 = 2;
const MAX: u32 = 8;
const WINDOW: Duration = Duration::from_secs(6);

/// Sets the CPU use of each task in thousandths of a CPU.
fn busy(run: &Run, milli: u32) {
    for machine in run.cluster.world.machines().values() {
        machine.runtime.busy(WORK, milli);
    }
}

fn service(run: &Run, id: ServiceId) -> anyhow::Result<Service> {
    let view = leading_view(run)?;
    view.services
        .get(&id)
        .map(|service| Service::clone(service))
        .context("the service does not exist")
}

/// Waits until the service has `count` tasks and all of them run.
async fn until_tasks(run: &Run, id: ServiceId, count: u32) -> anyhow::Result<()> {
    let limit = Duration::from_secs(90);
    wait_until(&run.cluster, "the expected number of tasks", limit, || {
        let view = leading_view(run).map_err(|error| error.to_string())?;
        let mode = view.services.get(&id).map(|service| service.spec.mode);
        let tasks = view.tasks_of(id).filter(|task| task.is_active());
        let running = tasks.filter(|task| task.status.state == ObservedState::Running).count();
        if mode == Some(ServiceMode::Replicated { replicas: count }) && running == count as usize {
            Ok(())
        } else {
            Err(format!("{running} tasks run and the mode is {mode:?}, expected {count}"))
        }
    })
    .await
}

pub(super) fn survives_leaders(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        busy(run, 0);
        let mut spec = updates::spec(WORK);
        spec.mode = ServiceMode::Replicated { replicas: MIN };
        let window_ms = u64::try_from(WINDOW.as_millis())?;
        spec.autoscale =
            Some(Autoscale { min: MIN, max: MAX, cpu_percent: 50, window_ms, rules: None });
        let id = ServiceId::from_raw(run.chance.wide());
        agree(run, Op::CreateService { id, spec }).await?;
        until_tasks(run, id, MIN).await?;
        busy(run, 900);
        change_leaders(run).await?;
        until_tasks(run, id, MAX).await?;
        let scaled = service(run, id)?.scaling.context("the service was not scaled")?;
        ensure!(scaled.reason.contains("the target is 50%"), "the reason is {}", scaled.reason);
        // CPU use that equals the target causes no scaling, so nothing is written.
        busy(run, 500);
        sleep(2 * WINDOW).await;
        let before = service(run, id)?;
        sleep(2 * WINDOW).await;
        ensure!(service(run, id)? == before, "the service changed without a reason");
        busy(run, 10);
        change_leaders(run).await?;
        until_tasks(run, id, MIN).await?;
        run.settle().await
    }
    .boxed()
}
