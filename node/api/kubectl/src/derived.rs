//! Changes of workloads that have no record: the ReplicaSets of Deployments, and the Jobs of CronJobs.

use http::Method;

use crate::call::Call;
use crate::reply::{Error, Reply};
use crate::resource::Target;
use crate::show;
use crate::snapshot::Snapshot;

/// Answers a request that changes such an object; `None` for all other objects.
///
/// # Errors
/// When the change is not possible. The message names the command to use.
pub(crate) async fn write(call: &Call, target: &Target) -> Result<Option<Reply>, Error> {
    let kind = target.resource.kind;
    if call.method == Method::POST || !matches!(kind, "ReplicaSet" | "Job") {
        return Ok(None);
    }
    let snapshot = Snapshot::read(&call.node).await?;
    let Some(object) = show::find(&snapshot, target) else { return Ok(None) };
    let owner = &object["metadata"]["ownerReferences"][0];
    let Some(name) = owner["name"].as_str() else { return Ok(None) };
    let advice = match kind {
        "Job" => {
            format!("is a run of the CronJob {name}: change that, or use `swarm service stop-run`")
        }
        _ => format!("is a revision of the Deployment {name}: change that"),
    };
    Err(target.error(http::StatusCode::FORBIDDEN, &advice))
}
