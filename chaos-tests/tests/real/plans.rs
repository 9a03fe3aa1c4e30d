//! The forecast of `swarm plan` matches what real daemons do, and an outdated plan is refused.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Output, Swarm, wait_until};
use swarm_model::id::NodeId;
use swarm_model::task_state::DesiredState;
use swarm_native::types::{Forecast, ServiceEntry, StepKind, TaskEntry};

use crate::support::{LONG, SOON, fails};

/// Asks a node for the forecast of a command. Returns the forecast and the command that applies it.
async fn plan(cluster: &Cluster, number: usize, line: &str) -> Result<(Forecast, Vec<String>)> {
    let output = swarm(cluster, number, &format!("plan {line} --format json")).await?;
    let said = output.ok()?;
    let apply: serde_json::Value = serde_json::from_str(&said)?;
    let apply = apply["Apply"].as_str().context("the plan has no command to apply it")?;
    let words = apply.split(' ').skip(1).map(str::to_owned).collect();
    Ok((serde_json::from_str(&said)?, words))
}

async fn swarm(cluster: &Cluster, number: usize, line: &str) -> Result<Output> {
    let words: Vec<_> = line.split(' ').collect();
    Swarm::at(&cluster.nodes()[number].dir, &words).run().await
}

/// Runs the command that applies a plan.
async fn make(words: &[String]) -> Result<Output> {
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    Swarm::new(&words).run().await
}

/// The node of each task of `service` whose desired state is `Running`, by task name.
async fn places(cluster: &Cluster, service: &str) -> Result<BTreeMap<String, Option<NodeId>>> {
    let tasks: Vec<TaskEntry> = cluster.wanted_tasks(0, service).await?;
    let wanted = tasks.into_iter().filter(|entry| entry.task.desired == DesiredState::Running);
    Ok(wanted.map(|entry| (entry.name, entry.task.node)).collect())
}

#[test]
async fn a_command_does_what_its_plan_has_shown() -> Result<()> {
    let cluster = Cluster::start(3, 1).await?;
    let options = "service create --name web --replicas 6 --update-parallelism 0 \
                   --update-monitor 200ms --monitor 0s --runtime process -- /bin/sleep 86400";
    swarm(&cluster, 0, options).await?.ok()?;
    cluster.converged(0, "web", LONG).await?;
    // The plans are requested from a follower and from a worker, which forward the request on behalf of the user.
    for (number, line, kind) in [
        (1, "service scale web=8", StepKind::Start),
        (3, "service update --env-add A=1 web", StepKind::Replace),
        (2, "node update --availability drain self", StepKind::Move),
    ] {
        let before = places(&cluster, "web").await?;
        let (told, apply) = plan(&cluster, number, line).await?;
        ensure!(told.finished && told.is_well(), "{told:?}");
        ensure!(told.steps.iter().all(|step| step.kind == kind), "{line}: {told:?}");
        ensure!(!told.steps.is_empty() && told.left_out == 0, "{line}: {told:?}");
        ensure!(places(&cluster, "web").await? == before, "`swarm plan` must not move tasks");
        let mut expect = before;
        for step in &told.steps {
            expect.insert(step.name.clone(), step.to.as_ref().map(|place| place.id));
        }
        make(&apply).await?.ok().context(line)?;
        let mut last = BTreeMap::new();
        let same = wait_until("all tasks are where the plan placed them", SOON, async || {
            last = places(&cluster, "web").await.ok()?;
            (last == expect).then_some(())
        });
        same.await.with_context(|| format!("{line}: expected {expect:?}, got {last:?}"))?;
        cluster.converged(0, "web", LONG).await?;
    }
    Ok(())
}

#[test]
async fn an_outdated_plan_is_refused_and_changes_nothing() -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    let create = "service create --detach --name web --runtime process -- /bin/sleep 86400";
    swarm(&cluster, 0, create).await?.ok()?;
    cluster.converged(0, "web", SOON).await?;
    let (_, apply) = plan(&cluster, 1, "service scale web=2").await?;
    swarm(&cluster, 2, "node update --label-add zone=a self").await?.ok()?;
    let refused = make(&apply).await?;
    fails(&refused, 4, "run `swarm plan` again")?;
    let entry: ServiceEntry = cluster.client(0).get("/v1/services/web").await?;
    ensure!(entry.service_status.desired_tasks == 1, "{entry:?}");
    let (_, apply) = plan(&cluster, 1, "service scale web=2").await?;
    make(&apply).await?.ok()?;
    fails(&make(&apply).await?, 4, "run `swarm plan` again")
}

#[test]
async fn the_first_guard_of_a_cluster_notices_a_service_that_is_gone_again() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let create =
        |name| format!("service create -d --name {name} --runtime process -- /bin/sleep 999");
    swarm(&cluster, 0, &create("web")).await?.ok()?;
    let (_, apply) = plan(&cluster, 0, "service scale web=2").await?;
    swarm(&cluster, 0, &create("brief")).await?.ok()?;
    swarm(&cluster, 0, "service rm brief").await?.ok()?;
    fails(&make(&apply).await?, 4, "run `swarm plan` again")
}
