//! The pods that a workload has left behind. Its service stays, but starts no task. A workload of the same kind
//! and name declares that service again, and thereby adopts the pods.

use swarm_model::edit::Edit;
use swarm_model::id::ServiceId;
use swarm_model::resource::ResourceKey;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::update::Hold;
use swarm_model::view::View;

use crate::node::Node;
use crate::reply::Error;
use crate::store;

/// Marks the service of the workload `key`. Returns whether that was necessary.
pub(crate) async fn mark(node: &Node, view: &View, key: &ResourceKey) -> Result<bool, Error> {
    let found =
        view.services_owned_by(Some(key)).find(|it| !it.spec.is_orphaned && !it.spec.mode.is_job());
    let Some(service) = found.filter(|_| key.kind != "Pod" && swarm_kube::has_0_11(view)) else {
        return Ok(false);
    };
    let mut spec =
        ServiceSpec { is_orphaned: true, autoscale: None, ..ServiceSpec::clone(&service.spec) };
    spec.update.hold = Some(Hold::All);
    let edit =
        Edit::UpdateService { id: service.id, version: service.meta.version, spec: Box::new(spec) };
    store::edit(node, view, vec![edit], false).await.map(|_| true)
}

/// Whether a service has a pod that is meant to run.
pub(crate) fn has_pods(view: &View, service: &Service) -> bool {
    view.tasks_of(service.id).any(|it| it.is_active() && it.node.is_some())
}

/// Removes an orphaned service after the deletion of its last pod.
pub(crate) async fn tidy(daemon: &Node, id: ServiceId) {
    if !daemon.0.backend().view().services.get(&id).is_some_and(|it| it.spec.is_orphaned) {
        return;
    }
    // A follower may not have applied the deletion yet.
    let view = daemon.read().await.view().clone();
    if let Some(service) =
        view.services.get(&id).filter(|it| it.spec.is_orphaned && !has_pods(&view, it))
    {
        let edit = Edit::RemoveService { id, version: service.meta.version };
        // If this fails, a service without tasks stays.
        store::edit(daemon, &view, vec![edit], false).await.ok();
    }
}
