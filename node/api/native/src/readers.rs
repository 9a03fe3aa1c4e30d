//! Pods read Secrets by name. Kubernetes' API deletes a Secret even then, but the other APIs remove nothing that
//! is in use.

use swarm_model::feature::Feature;
use swarm_model::id::ObjectId;
use swarm_model::outcome::Rejection;
use swarm_model::service::Service;
use swarm_model::view::View;

use crate::errors::ApiError;

/// The secrets that hold the keys of all sources of `service`.
pub(crate) fn read_by(view: &View, service: &Service) -> Vec<ObjectId> {
    view.input_objects(&service.template, &service.spec.namespace).iter().map(|it| it.id).collect()
}

/// Refuses the removal of an object that pods read.
pub(crate) fn check_unread(view: &View, id: ObjectId) -> Result<(), ApiError> {
    let Some(spec) = view.objects.get(&id).map(|it| &it.spec) else { return Ok(()) };
    let Some(key) = &spec.owner().resource else { return Ok(()) };
    let candidates = view.services_with(Feature::Reads(&key.kind, &key.name));
    let readers = candidates.filter(|it| !it.removing && read_by(view, it).contains(&id));
    let users = Vec::from_iter(readers.map(|it| format!("service {}", it.spec.name)));
    if users.is_empty() {
        return Ok(());
    }
    Err(Rejection::InUse { kind: spec.kind(), name: spec.name().to_string(), users }.into())
}
