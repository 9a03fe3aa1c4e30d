//! Evicts and deletes pods. For a workload's pod, the task is stopped, and a new task takes its slot.

use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::json;
use swarm_model::amendment::Amend;
use swarm_model::task_template::STOP_GRACE_MAX_MS;
use swarm_native::Replacement;

use crate::body_fields::Sent;
use crate::budget::Count;
use crate::call::Call;
use crate::pods::Located;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};
use crate::{amend, deletion, write};

/// The options of a deletion.
struct Options {
    is_dry: bool,
    grace_ms: Option<u64>,
}

impl Options {
    /// Reads the options, and checks their preconditions.
    fn of(call: &Call, sent: &Sent<'_>, target: &Target, pod: &Located) -> Result<Self, Error> {
        let preconditions = sent.part("preconditions", 2)?;
        for (name, number) in [("uid", 1), ("resourceVersion", 2)] {
            let expected = preconditions.text(name, number)?;
            if !expected.is_empty() && pod.object["metadata"][name] != expected {
                let what = format!("does not have the {name} that the precondition requires");
                return Err(target.error(StatusCode::CONFLICT, &what));
            }
        }
        let text = |name, number| {
            Ok::<_, Error>(
                Some(sent.text(name, number)?)
                    .filter(|it| !it.is_empty())
                    .unwrap_or_else(|| call.get(name).to_owned()),
            )
        };
        let seconds = text("gracePeriodSeconds", 1)?.parse::<u64>().ok();
        let grace_ms = seconds.map(|it| it.saturating_mul(1000).min(STOP_GRACE_MAX_MS));
        Ok(Self { is_dry: !text("dryRun", 5)?.is_empty(), grace_ms })
    }
}

/// Deletes a pod. `None` if it has no task.
pub(crate) async fn delete(call: &Call, target: &Target) -> Result<Option<Reply>, Error> {
    let Some(pod) = Located::read(&call.node, target).await? else { return Ok(None) };
    let options = Options::of(call, &Sent::of(call)?, target, &pod)?;
    if pod.is_bare {
        // In this order, a refused deletion changes nothing.
        let reply = write::answer(call, target.clone()).boxed().await?;
        set_grace(call, &pod, &options).await?;
        return Ok(Some(reply));
    }
    let warnings = deletion::admit(call, target, &pod.object).boxed().await?;
    set_grace(call, &pod, &options).await?;
    let how = Replacement { is_forced: options.grace_ms == Some(0), ..Default::default() };
    stop(call, &pod, &options, how).await?;
    let after = Located::read(&call.node, target).await?.filter(|it| it.task.id == pod.task.id);
    Ok(Some(reply::warned(
        reply::ok(&call.node.shown("Pod", after.unwrap_or(pod).object)),
        &warnings,
    )))
}

/// Gives the task the grace period of the request. A later request can only shorten it.
async fn set_grace(call: &Call, pod: &Located, options: &Options) -> Result<(), Error> {
    let Some(grace) = options.grace_ms.filter(|_| !options.is_dry) else { return Ok(()) };
    for _try in 0..amend::TRIES {
        let reading = call.node.read().await;
        let task = reading.view().tasks.get(&pod.task.id).filter(|it| it.holds_node());
        let Some(task) = task.filter(|_| swarm_kube::is_upgraded(reading.view())) else { break };
        let mut amendment = task.amendment.as_deref().cloned().unwrap_or_default();
        amendment.stop_grace_ms = Some(amendment.stop_grace_ms.map_or(grace, |it| it.min(grace)));
        if amend::commit(
            &call.node,
            Amend::Task { id: task.id, version: task.meta.version, amendment },
            false,
        )
        .await?
        {
            break;
        }
    }
    Ok(())
}

/// Evicts a pod. A pod without a workload is deleted.
///
/// # Errors
/// 429 if the pod's budget does not allow an eviction at the moment; 404 if the pod does not exist.
pub(crate) async fn evict(mut call: Call, target: Target) -> Result<Reply, Error> {
    // `kubectl drain` sends all its evictions at once. Handle one eviction at a time, because concurrent evictions
    // for the same workload would conflict.
    let _turn = crate::write_locks::eviction_turn(&call.node, &target.namespace).await;
    let pod = Located::read(&call.node, &target).await?.ok_or_else(|| target.not_found())?;
    let options = Options::of(&call, &Sent::of(&call)?.part("deleteOptions", 2)?, &target, &pod)?;
    check_budgets(&Snapshot::within(&call.node, &target.namespace).await?, &pod)?;
    if pod.is_bare {
        let body = json!({"dryRun": options.is_dry.then_some(["All"])}).to_string();
        (call.method, call.media, call.body) =
            (Method::DELETE, "application/json".to_owned(), body.into());
        write::answer(&call, Target { part: String::new(), ..target }).boxed().await?;
    } else {
        // The minimum of the service also holds against an eviction through another manager.
        let how = Replacement { keeps_available: true, ..Default::default() };
        let stopped = stop(&call, &pod, &options, how).await;
        stopped.map_err(|it| {
            if it.code == StatusCode::CONFLICT { over_budget(&it.message) } else { it }
        })?;
    }
    set_grace(&call, &pod, &options).await?;
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
    Ok(reply::json(StatusCode::CREATED, &status))
}

/// Refuses to evict a ready pod that a PodDisruptionBudget needs.
fn check_budgets(snapshot: &Snapshot, pod: &Located) -> Result<(), Error> {
    let is_owner =
        |it: &&Record| snapshot.service(it).is_some_and(|it| it.service.id == pod.task.service);
    for budget in snapshot.of_kind("PodDisruptionBudget").filter(|_| snapshot.is_ready(&pod.task)) {
        let (count, workloads) = Count::of(snapshot, budget);
        if count.spare() == 0 && workloads.iter().any(is_owner) {
            let (name, Count { least, ready, .. }) = (budget.name(), count);
            return Err(over_budget(&format!(
                "the budget {name} needs {least} ready pods, and has {ready}"
            )));
        }
    }
    Ok(())
}

fn over_budget(cause: &str) -> Error {
    Error {
        details: json!({"causes": [{"reason": "DisruptionBudget", "message": cause}]}),
        ..Error::new(
            StatusCode::TOO_MANY_REQUESTS,
            "Cannot evict pod as it would violate the pod's disruption budget.",
        )
    }
}

/// Stops the task of a workload's pod, or removes the ended task of a job.
async fn stop(
    call: &Call,
    pod: &Located,
    options: &Options,
    how: Replacement,
) -> Result<(), Error> {
    let (id, is_dry) = (pod.task.id.to_string(), options.is_dry);
    match pod.task.status.state.is_terminal() && pod.task.slot.run().is_some() {
        true => call.node.ask().remove_task(&id, is_dry).await?,
        false => call.node.ask().replace_task(&id, Replacement { is_dry, ..how }).await?,
    };
    if !is_dry {
        crate::daemon::Daemon::of(&call.node).tidy(pod.task.service).await;
    }
    Ok(())
}
