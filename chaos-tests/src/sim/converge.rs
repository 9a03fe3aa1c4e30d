//! The requirements that a cluster must meet after all faults have ended, and the time limit of each requirement.
//! The requirements are invariants, which are named by letters as in `docs/design/reliability.md` and
//! `docs/design/simulation.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_gate::backend::Replica as _;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::faults::leader;
use super::invariants::RESIDENT_LABEL;
use super::ledger::Ledger;

/// Invariant C: there is one leader and no joint membership, and all nodes are reachable and have caught up.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// Invariant Z: the tasks of removed services are gone.
const REMOVED_WITHIN: Duration = Duration::from_secs(30);
/// Invariant R: the number of replicas is exact.
const EXACT_WITHIN: Duration = Duration::from_secs(60);
/// Pause between two checks.
const LOOK: Duration = Duration::from_millis(50);

/// Waits until `look` reports no problem.
///
/// # Errors
/// The problem that remains after `limit`, or an invariant violation that occurs during the wait.
pub async fn wait_until(
    cluster: &Cluster,
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Result<(), String>,
) -> anyhow::Result<()> {
    let end = Instant::now() + limit;
    loop {
        cluster.world.check()?;
        let Err(wrong) = look() else {
            cluster.world.note(&format!("reached: {what}"));
            return Ok(());
        };
        if Instant::now() >= end {
            cluster.world.violate(&format!("{what} not within {limit:?}: {wrong}"));
        }
        sleep(LOOK).await;
    }
}

/// Requires the healed cluster to meet the invariants C, Z, R and H within their time limits. Then checks
/// invariant D: no acknowledged write is lost.
///
/// # Errors
/// The first requirement that is not met.
pub async fn demand(cluster: &Cluster, ledger: &Ledger) -> anyhow::Result<()> {
    let healed = Instant::now();
    let left = |limit: Duration| limit.saturating_sub(healed.elapsed());
    wait_until(cluster, "C: a settled cluster", SETTLED_WITHIN, || settled(cluster)).await?;
    wait_until(cluster, "Z: no tasks of removed services", left(REMOVED_WITHIN), || {
        nothing_left_over(cluster)
    })
    .await?;
    wait_until(cluster, "R: exact replicas", left(EXACT_WITHIN), || exact(cluster)).await?;
    wait_until(cluster, "H: one state everywhere", SETTLED_WITHIN, || same_everywhere(cluster))
        .await?;
    let page = ledger.page();
    for (number, up) in cluster.world.up() {
        match ledger.verify(&page, &up.node.view()) {
            Ok(_) => cluster.world.count("check: registers compared"),
            Err(what) => cluster.world.violate(&format!("on n{number}: {what}")),
        }
    }
    cluster.world.check()
}

fn leading_view(cluster: &Cluster) -> Result<std::sync::Arc<View>, String> {
    let number = leader(cluster).ok_or("there is no leader")?;
    Ok(cluster.node(number).map_err(|error| error.to_string())?.view())
}

/// Checks invariant C: there is one leader, and all nodes are reachable and have caught up.
pub fn settled(cluster: &Cluster) -> Result<(), String> {
    let number = leader(cluster).ok_or("there is no leader")?;
    let node = cluster.node(number).map_err(|error| error.to_string())?;
    let status = node.core().consensus.status_now();
    if status.joint {
        return Err("the change of the voters is not finished".to_owned());
    }
    let view = node.view();
    for (other, up) in cluster.world.up() {
        let theirs = up.node.core().consensus.status_now();
        if theirs.leader != Some(node.core().id) || theirs.term != status.term {
            return Err(format!("n{other} does not follow n{number}"));
        }
        if let Some(fault) = theirs.fault {
            return Err(format!("n{other} has stopped: {fault}"));
        }
        if theirs.applied.0 + 5 < status.last_log.0 {
            return Err(format!(
                "n{other} has applied only {} of {}",
                theirs.applied, status.last_log
            ));
        }
        let id = up.node.core().id;
        match view.nodes.get(&id) {
            None => return Err(format!("n{other} is not a member")),
            Some(member) if member.status.reachability != Reachability::Ready => {
                return Err(format!("n{other} is recorded as {}", member.status.reachability));
            }
            Some(_) => {}
        }
        let has_room = status.learners.len() < node.core().consensus.max_learners()
            && !view.nodes.is_metered(id);
        if has_room && !status.voters.contains(&id) && !status.learners.contains(&id) {
            return Err(format!("n{other} receives no records"));
        }
    }
    Ok(())
}

/// The tasks that run on all machines, by service and slot.
fn really_running(
    cluster: &Cluster,
    view: &View,
) -> Result<BTreeMap<ServiceId, Vec<(Slot, TaskId)>>, String> {
    let mut running: BTreeMap<ServiceId, Vec<(Slot, TaskId)>> = BTreeMap::new();
    for (number, machine) in cluster.world.machines() {
        for id in machine.runtime.running() {
            let task = view.tasks.get(&id);
            let task = task.ok_or_else(|| {
                format!("n{number} runs {}, which the cluster has deleted", id.short())
            })?;
            running.entry(task.service).or_default().push((task.slot, id));
        }
    }
    Ok(running)
}

/// Checks invariant Z: the tasks of removed services are gone.
fn nothing_left_over(cluster: &Cluster) -> Result<(), String> {
    let view = leading_view(cluster)?;
    if let Some(service) = view.services.values().find(|service| service.removing) {
        return Err(format!("service {} is still being removed", service.spec.name));
    }
    let orphan = view.tasks.values().find(|task| !view.services.contains_key(&task.service));
    if let Some(task) = orphan {
        return Err(format!("task {} has no service", task.id.short()));
    }
    really_running(cluster, &view).map(drop)
}

/// Checks invariant R: exactly the requested tasks are running, and the cluster's state shows them as running. If
/// no node accepts tasks, existing tasks keep running and are not replaced.
pub fn exact(cluster: &Cluster) -> Result<(), String> {
    let view = leading_view(cluster)?;
    let running = really_running(cluster, &view)?;
    let hosts = view.nodes.values().filter(|node| node.takes_tasks()).count();
    for service in view.services.values() {
        // A task that can run on one node only has to wait while that node accepts no tasks.
        let template = &service.template;
        let is_bound = !template.placement.constraints.is_empty()
            || !template.runtime.program().mounts.is_empty();
        if is_bound && hosts < view.nodes.len() && service.spec.labels.contains_key(RESIDENT_LABEL)
        {
            continue;
        }
        let wanted = match service.spec.mode {
            ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(0),
            ServiceMode::Global {} => hosts,
            // Jobs are skipped, because the number of their tasks depends on the progress of the run.
            ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => continue,
        };
        let least = if hosts == 0 { 0 } else { wanted };
        let runs = running.get(&service.id).map(Vec::as_slice).unwrap_or_default();
        let slots: BTreeSet<Slot> = runs.iter().map(|(slot, _)| *slot).collect();
        let name = &service.spec.name;
        if !(least..=wanted).contains(&runs.len()) || slots.len() != runs.len() {
            return Err(format!(
                "{name}: {} tasks run in {} slots, expected {wanted}{}",
                runs.len(),
                slots.len(),
                tasks_of(&view, service.id)
            ));
        }
        for (_, id) in runs {
            let task = view.tasks.get(id).ok_or("a task vanished")?;
            if task.status.state != ObservedState::Running {
                return Err(format!(
                    "{name}: {} runs, but is recorded as {}",
                    id.short(),
                    task.status.state
                ));
            }
            if task.template_version != service.template_version && hosts > 0 {
                return Err(format!(
                    "{name}: {} has not been updated; its update is {:?}{}",
                    id.short(),
                    service.update,
                    tasks_of(&view, service.id)
                ));
            }
        }
    }
    Ok(())
}

fn tasks_of(view: &View, service: ServiceId) -> String {
    let task = |task: &std::sync::Arc<swarm_model::task::Task>| {
        let node = task.node.and_then(|id| view.nodes.get(&id));
        format!(
            "; task {}: slot {}, node {}, desired {}, observed {} {}",
            task.id.short(),
            task.slot,
            node.map_or("nobody", |node| node.description.hostname.as_str()),
            task.desired,
            task.status.state,
            task.status.error
        )
    };
    view.tasks_of(service).map(task).collect()
}

/// Checks invariant H for a cluster at rest: all nodes have the same revision and the same state.
fn same_everywhere(cluster: &Cluster) -> Result<(), String> {
    let view = leading_view(cluster)?;
    for (number, up) in cluster.world.up() {
        let theirs = up.node.view();
        if theirs.revision != view.revision {
            return Err(format!(
                "n{number} has applied revision {}, not {}",
                theirs.revision, view.revision
            ));
        }
        if theirs != view {
            return Err(format!("n{number} has a different state at revision {}", view.revision));
        }
    }
    Ok(())
}
