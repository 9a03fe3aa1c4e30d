//! Jobs while leaders change. Exactly the requested number of tasks must succeed, no matter how many tasks had to
//! be started.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::job::{Run as JobRun, RunPhase};
use swarm_model::restart::RestartCondition;
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;
use swarm_runtime::Behaviour;
use tokio::time::sleep;

use super::agree;
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::faults::leader;
use crate::sim::run::Run;
use crate::sim::workload::service_spec;

const COMPLETIONS: u32 = 20;
const MAX_CONCURRENT: u32 = 3;
const LEADERS: u32 = 10;
/// A program that succeeds after a while.
const WORK: &str = "work";

/// A job whose programs succeed.
pub(super) fn spec(name: &str, completions: u32, max_concurrent: u32) -> Box<ServiceSpec> {
    let mut spec = service_spec(name, 1, 0, 0);
    let process = spec.task_template.runtime.program_mut();
    process.command = vec![WORK.to_owned()];
    spec.mode = ServiceMode::ReplicatedJob { completions, max_concurrent };
    spec.task_template.restart_policy.condition = RestartCondition::OnFailure;
    (spec.update, spec.rollback) = Default::default();
    Box::new(spec)
}

/// Makes the program `WORK` exit successfully on all machines. `after` is how long the program runs.
pub(super) fn program(run: &Run, after: Duration) {
    for machine in run.cluster.world.machines().values() {
        machine.runtime.program(WORK, Behaviour::Exits { after, code: 0 });
    }
}

pub(super) fn twenty_runs_ten_leaders(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        program(run, Duration::from_millis(700));
        let id = ServiceId::from_raw(run.chance.wide());
        agree(run, Op::CreateService { id, spec: spec("batch", COMPLETIONS, MAX_CONCURRENT) })
            .await?;
        let mut changes = 0;
        while changes < LEADERS {
            sleep(run.chance.millis(50, 600)).await;
            let Some(old) = leader(&run.cluster) else { continue };
            if run.chance.percent(60) {
                let node = run.cluster.node(old)?;
                drop(node.core().consensus.transfer_leadership(|_| true).await);
            } else {
                run.cluster.kill(old, Kill::Process).await?;
                sleep(run.chance.millis(200, 1200)).await;
                run.cluster.boot(old).await?;
            }
            let limit = Duration::from_secs(30);
            wait_until(&run.cluster, "the next leader", limit, || {
                leader(&run.cluster).map(drop).ok_or_else(|| "there is no leader".to_owned())
            })
            .await?;
            changes += 1;
        }
        until_complete(run, id, 1).await?;
        run.settle().await
    }
    .boxed()
}

/// Waits until the run with this `number` of the job `id` is complete. Then checks that the number of slots with a
/// successful task equals the number of requested completions.
pub(super) async fn until_complete(run: &Run, id: ServiceId, number: u64) -> anyhow::Result<()> {
    let limit = Duration::from_secs(120);
    wait_until(&run.cluster, "the end of the run", limit, || {
        let at = leader(&run.cluster).ok_or("there is no leader")?;
        let view = run.cluster.node(at).map_err(|error| error.to_string())?.view();
        let found = view.runs.get(&(id, number)).ok_or("there is no run")?;
        match found.phase {
            RunPhase::Complete => Ok(()),
            _ => Err(format!("{} of {} succeeded", found.succeeded.count(), found.completions)),
        }
    })
    .await?;
    let at = leader(&run.cluster).context("there is no leader")?;
    let view = run.cluster.node(at)?.view();
    let found = view.runs.get(&(id, number)).context("the run does not exist")?;
    ensure!(found.succeeded.count() == found.completions, "{found:?}");
    let ended = view.tasks_of(id).filter(|task| task.status.state == ObservedState::Complete);
    let slots: BTreeSet<Slot> =
        ended.map(|task| task.slot).filter(|slot| slot.run() == Some(number)).collect();
    let count = u32::try_from(slots.len()).unwrap_or(u32::MAX);
    ensure!(count == found.completions, "{count} slots have a successful task");
    Ok(())
}

const DAY_MS: i64 = 24 * 3600 * 1000;
const HOUR_MS: u64 = 3600 * 1000;

/// Hourly jobs in a cluster that has no majority for a day. Each job catches up on missed runs according to its
/// catch-up policy. A job catches up only once, even though the leader changes in the meantime.
pub(super) fn schedule_day_without_quorum(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        program(run, Duration::from_millis(200));
        let mut ids = Vec::new();
        for catch_up in [CatchUp::None, CatchUp::Last, CatchUp::All] {
            let mut spec = spec(&format!("catch-{catch_up}"), 1, 0);
            spec.job.keep_runs = 100;
            spec.schedule = Some(ScheduleSpec {
                cron: "0 * * * *".parse()?,
                time_zone: "Europe/Berlin".to_owned(),
                overlap: Overlap::Skip,
                catch_up,
            });
            let id = ServiceId::from_raw(run.chance.wide());
            agree(run, Op::CreateService { id, spec }).await?;
            ids.push(id);
        }
        for number in [1, 2] {
            run.cluster.kill(number, Kill::Process).await?;
        }
        sleep(run.chance.millis(1000, 5000)).await;
        for number in run.cluster.numbers() {
            run.cluster.set_clock(number, DAY_MS)?;
        }
        for number in [1, 2] {
            run.cluster.boot(number).await?;
        }
        sleep(run.chance.millis(1500, 5000)).await;
        if let Some(old) = leader(&run.cluster) {
            run.cluster.kill(old, Kill::Process).await?;
            sleep(run.chance.millis(200, 2000)).await;
            run.cluster.boot(old).await?;
        }
        let limit = Duration::from_secs(120);
        wait_until(&run.cluster, "the missed runs are caught up", limit, || {
            let at = leader(&run.cluster).ok_or("there is no leader")?;
            let view = run.cluster.node(at).map_err(|error| error.to_string())?.view();
            let counts: Vec<_> = ids
                .iter()
                .map(|id| {
                    let runs = || view.runs_of(*id);
                    // A run is skipped if it becomes due while the job is catching up on a missed run.
                    let over = |run: &JobRun| match run.phase {
                        RunPhase::Complete | RunPhase::Skipped { .. } => true,
                        RunPhase::Active
                        | RunPhase::Failed { .. }
                        | RunPhase::Replaced
                        | RunPhase::Stopped => false,
                    };
                    let open = runs().filter(|run| !over(run)).count();
                    let dues = runs().filter_map(|run| run.due.map(|due| due.as_millis()));
                    let dues: Vec<_> = dues.collect();
                    let hourly = dues.windows(2).all(|pair| pair[1] == pair[0] + HOUR_MS);
                    (dues.len(), open, hourly)
                })
                .collect();
            match counts[..] {
                // Each count may be higher by one, because a regular run may be due just when the majority is
                // restored.
                [(0 | 1, 0, _), (1 | 2, 0, _), (24 | 25, 0, true)] => Ok(()),
                _ => Err(format!(
                    "for each job: due runs, unfinished runs, whether they are hourly: {counts:?}"
                )),
            }
        })
        .await?;
        run.settle().await
    }
    .boxed()
}
