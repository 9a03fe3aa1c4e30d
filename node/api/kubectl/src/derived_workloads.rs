//! Changes to objects that the API shows although no user has applied them: native services, the ReplicaSets of
//! Deployments, the Jobs of CronJobs, and the claims of StatefulSets. A native service is one that does not come
//! from a Kubernetes manifest. Native services can be scaled, and claims and Jobs can be deleted. All other
//! changes are refused.

use http::{Method, StatusCode};
use serde_json::Value;
use swarm_model::amendment::Amend;
use swarm_model::service::{ServiceMode, ServiceSpec};

use crate::body_fields::Sent;
use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};
use crate::{amend, show};

/// Handles a request to change an object that no user has applied. Returns `None` for all other objects, and for
/// the deletion of a claim, which is handled elsewhere.
///
/// # Errors
/// When the change is not possible. The message names the command to use.
pub(crate) async fn write(call: &Call, target: &Target) -> Result<Option<Reply>, Error> {
    let (kind, name) = (target.resource.kind(), &target.name);
    let may_be_derived = matches!(
        kind,
        "Deployment" | "DaemonSet" | "CronJob" | "ReplicaSet" | "Job" | "PersistentVolumeClaim"
    );
    let is_stored = || call.node.0.backend().view().resources.get(&target.key()).is_some();
    if call.method == Method::POST || !may_be_derived || is_stored() {
        return Ok(None);
    }
    let (snapshot, _) = Snapshot::about(&call.node, &call.method, target).await?;
    let Some(object) = show::find(&snapshot, target) else { return Ok(None) };
    let is_meant = |it: &&Record| it.name() == name && it.namespace() == target.namespace;
    let owner = object["metadata"]["ownerReferences"][0]["name"].as_str().unwrap_or_default();
    let record = snapshot.of_kind(kind).find(is_meant);
    let advice = match record {
        Some(record) if !record.is_native() => return Ok(None),
        Some(_) if call.method == Method::DELETE => {
            format!("is a native service: use `swarm service rm {name}`")
        }
        Some(record) if target.part == "scale" => {
            return scale(call, target, record, &object).await.map(Some);
        }
        Some(_) => format!(
            "is a native service: use `swarm service update {name}`, with `--force` for a restart, or \
             `swarm service rollback {name}`"
        ),
        None if kind == "Job" && call.method == Method::DELETE => {
            let cron_job = snapshot
                .of_kind("CronJob")
                .find(|it| it.name() == owner && it.namespace() == target.namespace);
            let service = cron_job.and_then(|it| snapshot.service(it)).map(|it| it.service.id);
            let run = name.rsplit('-').next().and_then(|it| it.parse().ok());
            let (service, run) = service.zip(run).ok_or_else(|| target.not_found())?;
            let warnings = Box::pin(crate::deletion::admit(call, target, &object)).await?;
            let is_dry =
                !call.get("dryRun").is_empty() || !Sent::of(call)?.text("dryRun", 5)?.is_empty();
            amend::commit(&call.node, Amend::DismissRun { service, run }, is_dry).await?;
            return Ok(Some(reply::warned(reply::ok(&call.node.shown(kind, object)), &warnings)));
        }
        None if kind == "Job" => {
            format!("is a run of the CronJob {owner}: change the CronJob, or delete the Job")
        }
        None if kind == "PersistentVolumeClaim" && call.method == Method::DELETE => {
            return Ok(None);
        }
        None if kind == "PersistentVolumeClaim" => {
            "comes from a claim template of a StatefulSet: it can only be deleted".to_owned()
        }
        None => format!("is a revision of the Deployment {owner}: change the Deployment"),
    };
    Err(target.error(StatusCode::FORBIDDEN, &advice))
}

/// Sets the number of tasks of a native service.
async fn scale(
    call: &Call,
    target: &Target,
    record: &Record,
    shown: &Value,
) -> Result<Reply, Error> {
    let body: Value = serde_json::from_slice(&call.body).unwrap_or_default();
    let replicas = match &body["spec"]["replicas"] {
        // Clients omit `replicas` when it is 0.
        Value::Null if body["kind"] == "Scale" => Some(0),
        given => given.as_u64().and_then(|it| u32::try_from(it).ok()),
    };
    let replicas = replicas
        .ok_or_else(|| Error::bad("a Scale or a merge patch must set spec.replicas to a number"))?;
    let known = body["metadata"]["resourceVersion"].as_str().filter(|it| !it.is_empty());
    if known.is_some_and(|it| shown["metadata"]["resourceVersion"] != it) {
        let what = "has been modified: apply your changes to the latest version and try again";
        return Err(target.error(StatusCode::CONFLICT, what));
    }
    let mut scale = show::scale(shown);
    scale["spec"]["replicas"] = replicas.into();
    if !call.get("dryRun").is_empty() {
        return Ok(reply::ok(&scale));
    }
    let id = record.id.to_string();
    let service = call.node.ask().service(&id).await?.service;
    let spec = ServiceSpec {
        mode: ServiceMode::Replicated { replicas },
        ..ServiceSpec::clone(&service.spec)
    };
    let written =
        call.node.ask().update_service(&id, Some(service.meta.version), spec.into()).await?;
    scale["metadata"]["resourceVersion"] = written.version.to_string().into();
    Ok(reply::warned(reply::ok(&scale), &written.warnings))
}
