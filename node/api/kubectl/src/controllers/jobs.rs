//! Deletes ended Jobs after their `ttlSecondsAfterFinished`.

use std::time::Duration;

use swarm_kube::dormant;
use swarm_model::amendment::Amend;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::node::Node;
use crate::reply::Error;
use crate::{amend, deletion, stored};

const TTL: &str = "ttlSecondsAfterFinished";
/// Clients that poll, and watches that merge changes, still see the end of a Job with a TTL of 0.
const TTL_MIN: Duration = Duration::from_secs(1);

pub(super) fn wakes(_view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let spec = &changed.spec;
    let expires = matches!(&*spec.key.kind, "Job" | "CronJob") && spec.body.contains(TTL);
    Vec::from_iter(expires.then(|| spec.key.clone()))
}

pub(super) async fn reconcile(
    node: &Node,
    view: &View,
    key: &ResourceKey,
) -> Result<Option<Duration>, Error> {
    let service = view.services_owned_by(Some(key)).next().map(|it| it.id);
    let Some((resource, service)) = view.resources.get(key).zip(service) else { return Ok(None) };
    let (object, is_job) = (stored::object(resource), key.kind == "Job");
    let spec = object.pointer("/spec/jobTemplate/spec").unwrap_or(&object["spec"]);
    let Some(ttl) = spec[TTL].as_u64().map(Duration::from_secs) else { return Ok(None) };
    if dormant::ignores(&resource.spec, dormant::TTL[usize::from(!is_job)]) {
        return Ok(None);
    }
    let runs = view.runs_of(service).rev().take(if is_job { 1 } else { usize::MAX });
    let ended: Vec<_> = runs
        .filter(|it| !it.is_dismissed)
        .filter_map(|it| Some((it.number, it.ended_at?)))
        .collect();
    let mut waits = Vec::new();
    for (run, at) in ended {
        // The Job has its final condition when its last pod has stopped.
        let tasks = || view.tasks_of(service).filter(|it| it.slot.run() == Some(run));
        if tasks().any(|it| it.holds_node()) {
            continue;
        }
        let seen = tasks().map(|it| it.meta.updated_at).fold(at, Ord::max).after(TTL_MIN);
        let left = at.after(ttl).max(seen).since(node.0.now());
        if !left.is_zero() {
            waits.push(left);
        } else if is_job {
            deletion::delete_all(node, view, vec![resource.clone()]).await?;
        } else {
            amend::commit(node, Amend::DismissRun { service, run }, false).await?;
        }
    }
    Ok(waits.into_iter().min())
}
