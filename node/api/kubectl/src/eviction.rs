//! Evicts and deletes pods. For a workload's pod, the task is stopped, and a new task takes its slot.

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::body_fields::Sent;
use crate::budget::Count;
use crate::call::Call;
use crate::pods::Located;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};
use crate::write;

/// What a client's `DeleteOptions` mean for one pod.
struct Options {
    is_dry: bool,
    /// Whether the request comes from `kubectl delete --force`.
    is_forced: bool,
    warnings: Vec<String>,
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
        let is_set = |name, number| {
            Ok::<_, Error>(!sent.text(name, number)?.is_empty() || !call.get(name).is_empty())
        };
        let ignored =
            "gracePeriodSeconds has no effect: terminationGracePeriodSeconds of the pod applies";
        let is_forced =
            sent.text("gracePeriodSeconds", 1)? == "0" || call.get("gracePeriodSeconds") == "0";
        let warnings = Vec::from_iter(is_set("gracePeriodSeconds", 1)?.then(|| ignored.to_owned()));
        Ok(Self { is_dry: is_set("dryRun", 5)?, is_forced, warnings })
    }
}

/// Deletes a pod of a workload, regardless of any disruption budget; `None` if the path names no such pod.
///
/// # Errors
/// When the pod has ended and does not belong to a job, or the node refuses.
pub(crate) async fn delete(call: &Call, target: &Target) -> Result<Option<Reply>, Error> {
    let Some(pod) = Located::read(&call.node, target).await?.filter(|it| !it.is_bare()) else {
        return Ok(None);
    };
    let options = Options::of(call, &Sent::of(call)?, target, &pod)?;
    let query = format!("dry-run={}", options.is_dry);
    if !pod.task.status.state.is_terminal() {
        replace(call, &pod, &format!("{query}&force={}", options.is_forced)).await?;
    } else if pod.task.slot.run().is_some() {
        let path = format!("/v1/tasks/{}?{query}", pod.task.id);
        call.node.send(Method::DELETE, &path, Bytes::new()).await?;
    } else {
        let what = "has ended: it disappears when its workload replaces it";
        return Err(target.error(StatusCode::METHOD_NOT_ALLOWED, what));
    }
    Ok(Some(reply::warned(reply::ok(&call.node.shown("Pod", pod.object)), &options.warnings)))
}

/// Evicts a pod. A pod without a workload is deleted.
///
/// # Errors
/// 429 if the pod's budget does not allow an eviction at the moment; 404 if the pod does not exist, or belongs to
/// a workload and has ended.
pub(crate) async fn evict(
    mut call: Call,
    target: Target,
    write_lock: &Semaphore,
) -> Result<Reply, Error> {
    // `kubectl drain` sends all its evictions at once. Handle one eviction at a time, because concurrent evictions
    // for the same workload would conflict.
    let _permit = write_lock.acquire().await.map_err(Error::internal)?;
    let pod = Located::read(&call.node, &target).await?.ok_or_else(|| target.not_found())?;
    let options = Options::of(&call, &Sent::of(&call)?.part("deleteOptions", 2)?, &target, &pod)?;
    if pod.task.status.state.is_terminal() && !pod.is_bare() {
        // Respond with 404. After any other response, `kubectl drain` would wait for the pod to disappear, but the
        // pod stays in the history of its workload.
        return Err(target.error(StatusCode::NOT_FOUND, "has ended: there is nothing to evict"));
    }
    check_budgets(&Snapshot::read(&call.node).await?, &pod)?;
    let query = format!("keep-available=true&dry-run={}", options.is_dry || pod.is_bare());
    replace(&call, &pod, &query).await.map_err(|error| match error.code {
        StatusCode::CONFLICT => over_budget(&error.message),
        _ => error,
    })?;
    if pod.is_bare() {
        let body = if options.is_dry { r#"{"dryRun":["All"]}"# } else { "" };
        (call.method, call.media, call.body) =
            (Method::DELETE, "application/json".to_owned(), body.into());
        write::answer(&call, Target { part: String::new(), ..target }).boxed().await?;
    }
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
    Ok(reply::warned(reply::json(StatusCode::CREATED, &status), &options.warnings))
}

/// Checks that the PodDisruptionBudgets allow the eviction of `pod`. The native API checks the eviction too, and
/// does so atomically with the change. However, it knows only the service's `MinAvailable`, which can be lower
/// than a budget.
fn check_budgets(snapshot: &Snapshot, pod: &Located) -> Result<(), Error> {
    let is_owner =
        |it: &&Record| snapshot.service(it).is_some_and(|it| it.service.id == pod.task.service);
    let Some(workload) =
        snapshot.workloads().find(is_owner).filter(|_| snapshot.is_ready(&pod.task))
    else {
        return Ok(());
    };
    for budget in snapshot.of_kind("PodDisruptionBudget") {
        if let Some(count) = Count::of(snapshot, budget, workload).filter(|it| it.spare() == 0) {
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

/// Stops the task of a pod, unless it is stopping already.
async fn replace(call: &Call, pod: &Located, query: &str) -> Result<(), Error> {
    let path = format!("/v1/tasks/{}/replace?{query}", pod.task.id);
    call.node.send(Method::POST, &path, Bytes::new()).await.map(drop)
}
